-- After data loss: discards all locks, and restores the recorded minimum holds as cooldowns.
CREATE OR REPLACE FUNCTION holdfast.rebuild_1() RETURNS void
LANGUAGE plpgsql
SET enable_seqscan = off SET jit = off AS $rebuild$
DECLARE
  now_us bigint := holdfast.now_1();
  l holdfast.lock;
BEGIN
  -- The safeupdate extension rejects a DELETE without a condition.
  DELETE FROM holdfast.lock WHERE true;
  DELETE FROM holdfast.holder WHERE true;
  DELETE FROM holdfast.waiter WHERE true;
  FOR l IN INSERT INTO holdfast.lock (name, kind, fence, used_us)
    SELECT DISTINCT ON (lock) lock, kind, 0, now_us FROM holdfast.long_lease
      WHERE greatest(ends_us, hold_until_us) > now_us ORDER BY lock, granted_us DESC
    RETURNING * LOOP
    PERFORM holdfast.save_1(holdfast.sweep_1(l, now_us), now_us);
  END LOOP;
END $rebuild$;

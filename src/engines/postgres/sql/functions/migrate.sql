-- Takes over the locks of schema version 1 or 2, at the first call after the upgrade. Records their
-- long leases by name, and returns `m` without them. If there are more names than one statement
-- should handle, `m` keeps covering the long leases until they expire, as it did in those versions.

\set MAX_NAMES 10000

CREATE OR REPLACE FUNCTION holdfast.migrate_1(INOUT m holdfast.meta, paused_until_us bigint)
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $migrate$
DECLARE
  now_us bigint := holdfast.now_1();
  short_until_us bigint;
  names text[] := ARRAY(SELECT name FROM holdfast.lock ORDER BY name LIMIT :MAX_NAMES);
  -- A call that is still running the old code may grant a lease that the scan below misses.
  is_complete boolean := cardinality(names) < :MAX_NAMES AND NOT EXISTS (
    SELECT 1 FROM pg_locks k JOIN pg_database d ON d.oid = k.database
    WHERE d.datname = current_database() AND k.relation = to_regclass('holdfast.epoch')
      AND k.pid <> pg_backend_pid());
BEGIN
  IF paused_until_us > now_us THEN
    -- Those versions stored the pause as a cooldown without an identity.
    UPDATE holdfast.lock SET taken = 0, fence = 0
      WHERE name = ANY (names) AND (kind IN :EXCLUSIVE_KINDS AND taken > 0 AND rest AND holder = ''
        OR name IN (SELECT lock FROM holdfast.holder WHERE lock = ANY (names) AND identity = ''));
    DELETE FROM holdfast.holder WHERE lock = ANY (names) AND identity = '';
  END IF;
  WITH lease AS (
    SELECT *, CASE WHEN rest THEN 0 ELSE ends_us + delay_us END AS span_until_us,
        CASE WHEN rest THEN ends_us ELSE granted_us + min_hold_us END AS hold_until_us
      FROM (SELECT name, holder, kind, 1 AS permits, 1 AS capacity, fence, granted_us, about, rest,
            ends_us, delay_us, min_hold_us
          FROM holdfast.lock WHERE name = ANY (names) AND taken > 0 AND kind IN :EXCLUSIVE_KINDS
        UNION ALL SELECT h.lock, h.identity, l.kind, h.permits, h.capacity, h.fence, h.granted_us,
            h.about, h.rest, h.ends_us, h.delay_us, h.min_hold_us
          FROM holdfast.holder h JOIN holdfast.lock l ON l.name = h.lock
          WHERE h.lock = ANY (names)) entry),
  recorded AS (
    INSERT INTO holdfast.long_lease (lock, identity, kind, permits, capacity, fence, granted_us,
        ends_us, hold_until_us, about)
      SELECT name, holder, kind, permits, capacity, fence, granted_us, span_until_us,
          hold_until_us, about
        FROM lease WHERE span_until_us > now_us + :MAX_SHORT_SPAN_US OR hold_until_us > now_us
      ON CONFLICT (lock, identity) DO NOTHING)
  SELECT max(span_until_us) INTO short_until_us FROM lease
    WHERE span_until_us <= now_us + :MAX_SHORT_SPAN_US;
  m.older_until_us := CASE WHEN is_complete THEN greatest(paused_until_us, short_until_us)
    ELSE greatest(m.older_until_us, least(now_us, m.used_until_us) + m.longest_us) END;
  IF m.longest_us > :MAX_SHORT_SPAN_US THEN m.longest_us := :DEFAULT_SPAN_US; END IF;
END $migrate$;

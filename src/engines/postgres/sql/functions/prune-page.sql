-- Deletes the idle locks among one page of names. Returns the page's last name, or '' at the end.
-- Their fencing tokens raise state.fence, from which new locks start. The caller must have locked
-- the state row.
--
-- Spares the caller's lock `a_name`: the next grant would update no row, so every caller would
-- acquire the lock.

-- A token that is ahead of the clock keeps its row for a day. In state.fence, it would push the
-- tokens of all other locks ahead too, and those would then decrease after data loss.
\set IS_IDLE used_us < cutoff_us AND (fence <= now_us OR used_us < now_us - 86400000000)
\set PAGE_SIZE 500

CREATE OR REPLACE FUNCTION holdfast.prune_page_1(after_name text, a_name text, now_us bigint)
RETURNS text
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $prune_page$
DECLARE
  cutoff_us bigint := now_us - :RETENTION_US;
  last_name text;
  names text[];
  max_fence bigint;
BEGIN
  SELECT CASE WHEN count(*) < :PAGE_SIZE THEN '' ELSE max(name) END,
      array_agg(name) FILTER (WHERE :IS_IDLE AND name <> a_name)
    INTO last_name, names
    FROM (SELECT name, used_us, fence FROM holdfast.lock WHERE name > after_name
      ORDER BY name LIMIT :PAGE_SIZE) page;
  IF names IS NULL THEN RETURN last_name; END IF;
  SELECT array_agg(name), max(least(fence, now_us)) INTO names, max_fence
    FROM (SELECT name, fence FROM holdfast.lock k WHERE name = ANY (names) AND :IS_IDLE
      AND (taken = 0 OR greatest(ends_us + delay_us, granted_us + min_hold_us) < cutoff_us
        AND NOT holdfast.guarded_1(holder))
      AND NOT EXISTS (SELECT 1 FROM holdfast.waiter WHERE lock = k.name AND ends_us >= cutoff_us)
      AND NOT EXISTS (SELECT 1 FROM holdfast.holder WHERE lock = k.name
        AND (greatest(ends_us + delay_us, granted_us + min_hold_us) >= cutoff_us
          OR holdfast.guarded_1(identity)))
      -- The row of a lost long lease reports its recovery pause.
      AND NOT EXISTS (SELECT 1 FROM holdfast.long_lease WHERE lock = k.name
        AND (ends_us >= cutoff_us OR hold_until_us >= cutoff_us))
      FOR UPDATE SKIP LOCKED) idle;
  UPDATE holdfast.state SET fence = max_fence WHERE id = 1 AND fence < max_fence;
  DELETE FROM holdfast.lock WHERE name = ANY (names);
  DELETE FROM holdfast.holder WHERE lock = ANY (names);
  DELETE FROM holdfast.waiter WHERE lock = ANY (names);
  RETURN last_name;
END $prune_page$;

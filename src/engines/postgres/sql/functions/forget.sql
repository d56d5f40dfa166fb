-- Deletes locks that have been idle for the retention period. Scans one page of names per call, and
-- schedules the next page soon if there are more.
--
-- Spares the caller's lock `a_name`: the next grant would update no row, so every caller would
-- acquire the lock.

-- One day.
\set RETENTION_US 86400000000
-- Counted back from the end of the usage window, so that records are deleted by the call that opens
-- a window, which flushes anyway.
\set RECORD_RETENTION_US 60000000
\set PAGE_SIZE 500
\set PAGE_INTERVAL_US 250000

CREATE OR REPLACE FUNCTION holdfast.forget_2(s holdfast.state, a_name text, now_us bigint)
RETURNS void
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off AS $forget$
DECLARE
  cutoff_us bigint := now_us - :RETENTION_US;
  scanned int;
  last_name text;
  names text[];
BEGIN
  SELECT count(*), max(name), array_agg(name) FILTER (WHERE used_us < cutoff_us AND name <> a_name)
    INTO scanned, last_name, names
    FROM (SELECT name, used_us FROM holdfast.lock WHERE name > s.patrolled
      ORDER BY name LIMIT :PAGE_SIZE) page;
  UPDATE holdfast.state SET patrolled = CASE WHEN scanned < :PAGE_SIZE THEN '' ELSE last_name END,
    fresh_until_us = CASE WHEN scanned < :PAGE_SIZE THEN s.used_until_us
      ELSE least(s.used_until_us, now_us + :PAGE_INTERVAL_US) END WHERE id = 1;
  DELETE FROM holdfast.long_lease WHERE ctid = ANY (ARRAY(SELECT ctid FROM holdfast.long_lease
    WHERE greatest(ends_us, hold_until_us) < s.used_until_us - :RECORD_RETENTION_US
    FOR UPDATE SKIP LOCKED));
  PERFORM holdfast.sweep_records_1(least(now_us, s.used_until_us - :RECORD_RETENTION_US));
  IF names IS NULL THEN RETURN; END IF;
  names := ARRAY(SELECT name FROM holdfast.lock k WHERE name = ANY (names) AND used_us < cutoff_us
    AND (taken = 0 OR greatest(ends_us + delay_us, granted_us + min_hold_us) < cutoff_us
      AND NOT holdfast.guarded_1(holder))
    AND NOT EXISTS (SELECT 1 FROM holdfast.waiter WHERE lock = k.name AND ends_us >= cutoff_us)
    AND NOT EXISTS (SELECT 1 FROM holdfast.holder WHERE lock = k.name
      AND (greatest(ends_us + delay_us, granted_us + min_hold_us) >= cutoff_us
        OR holdfast.guarded_1(identity)))
    FOR UPDATE SKIP LOCKED);
  DELETE FROM holdfast.lock WHERE name = ANY (names);
  DELETE FROM holdfast.holder WHERE lock = ANY (names);
  DELETE FROM holdfast.waiter WHERE lock = ANY (names);
END $forget$;

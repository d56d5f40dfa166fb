-- The cleanup that calls perform in passing. Prunes one page of locks, except the caller's lock
-- `a_name`, and schedules the next page soon if there are more.

-- Counted back from the end of the usage window, so that records are deleted by the call that opens
-- a window, which flushes anyway.
\set RECORD_RETENTION_US 60000000
\set PAGE_INTERVAL_US 250000

CREATE OR REPLACE FUNCTION holdfast.forget_2(s holdfast.state, a_name text, now_us bigint)
RETURNS void
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off AS $forget$
DECLARE
  last_name text := holdfast.prune_page_1(s.patrolled, a_name, now_us);
BEGIN
  UPDATE holdfast.state SET patrolled = last_name,
    fresh_until_us = CASE last_name WHEN '' THEN s.used_until_us
      ELSE least(s.used_until_us, now_us + :PAGE_INTERVAL_US) END WHERE id = 1;
  DELETE FROM holdfast.long_lease WHERE ctid = ANY (ARRAY(SELECT ctid FROM holdfast.long_lease
    WHERE greatest(ends_us, hold_until_us) < s.used_until_us - :RECORD_RETENTION_US
    FOR UPDATE SKIP LOCKED));
  PERFORM holdfast.sweep_records_1(least(now_us, s.used_until_us - :RECORD_RETENTION_US));
END $forget$;

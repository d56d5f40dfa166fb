-- When the permits of an ended lease become free: at `free_us`, but never before its guarded
-- transactions end. Nothing signals that, so it returns the time of the next check instead.
CREATE OR REPLACE FUNCTION holdfast.free_1(identity text, free_us bigint, t bigint) RETURNS bigint
LANGUAGE plpgsql AS $free$
DECLARE
  now_us ALIAS FOR t;
BEGIN
  IF free_us > now_us OR identity = ''
    OR pg_try_advisory_xact_lock(hashtextextended(identity, :ADVISORY_CLASS)) THEN
    RETURN free_us;
  END IF;
  RETURN now_us + :GUARD_POLL_US;
END $free$;

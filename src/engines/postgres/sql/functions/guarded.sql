-- Whether an open transaction is guarded by this lease. Probes with a session lock and releases it
-- at once, because hundreds of transaction locks would exhaust the server's lock table.
CREATE OR REPLACE FUNCTION holdfast.guarded_1(identity text) RETURNS boolean
LANGUAGE plpgsql AS $guarded$
BEGIN
  IF identity = '' THEN RETURN false; END IF;
  IF NOT pg_try_advisory_lock(hashtextextended(identity, :ADVISORY_CLASS)) THEN RETURN true; END IF;
  PERFORM pg_advisory_unlock(hashtextextended(identity, :ADVISORY_CLASS));
  RETURN false;
END $guarded$;

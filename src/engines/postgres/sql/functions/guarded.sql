-- Whether an open transaction is guarded by this lease. Aborting the block releases the probe's
-- lock at once: hundreds of them would exhaust the server's lock table, and a session lock would
-- outlive a cancelled statement.
CREATE OR REPLACE FUNCTION holdfast.guarded_1(identity text) RETURNS boolean
LANGUAGE plpgsql AS $guarded$
BEGIN
  IF identity = '' THEN RETURN false; END IF;
  IF NOT pg_try_advisory_xact_lock(hashtextextended(identity, :ADVISORY_CLASS)) THEN
    RETURN true;
  END IF;
  RAISE EXCEPTION USING ERRCODE = :UNLOCK_STATE;
EXCEPTION WHEN SQLSTATE :UNLOCK_STATE THEN
  RETURN false;
END $guarded$;

-- Whether a prepared transaction is guarded by any lease of this lock. Such a transaction survives
-- a crash, which loses the identity of its lease. The cheap probe can collide with another call's,
-- so pg_locks has the last word.
CREATE OR REPLACE FUNCTION holdfast.prepared_1(a_name text) RETURNS boolean
LANGUAGE plpgsql AS $prepared$
BEGIN
  IF NOT holdfast.guarded_1(:NAME_KEY) THEN RETURN false; END IF;
  RETURN EXISTS (SELECT 1 FROM pg_locks k JOIN pg_database d ON d.oid = k.database
    WHERE d.datname = current_database() AND k.locktype = 'advisory' AND k.pid IS NULL
      AND (k.classid::bigint << 32 | k.objid::bigint)
        = hashtextextended(:NAME_KEY, :ADVISORY_CLASS));
END $prepared$;

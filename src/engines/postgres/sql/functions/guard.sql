-- Raises an error unless the lease is valid. Otherwise its permits stay taken until the calling
-- transaction ends, even if the lease ends first.
CREATE OR REPLACE FUNCTION holdfast.guard_1(a_name text, a_identity text, a_fence text) RETURNS text
LANGUAGE plpgsql
SET jit = off AS $guard$
DECLARE
  is_held boolean;
  now_us bigint;
BEGIN
  PERFORM pg_advisory_xact_lock_shared(hashtextextended(a_identity, :ADVISORY_CLASS));
  -- See prepared.sql.
  IF :CAN_PREPARE THEN
    PERFORM pg_advisory_xact_lock_shared(hashtextextended(:NAME_KEY, :ADVISORY_CLASS));
  END IF;
  -- An old snapshot could show a lease that has since been revoked. Locking the rows detects that
  -- with a serialization failure. Aborting the block unlocks them, so that renewals can continue.
  IF current_setting('transaction_isolation') <> 'read committed' THEN
    BEGIN
      PERFORM 1 FROM holdfast.lock WHERE name = a_name FOR UPDATE;
      PERFORM 1 FROM holdfast.holder WHERE lock = a_name AND identity = a_identity FOR UPDATE;
      RAISE EXCEPTION USING ERRCODE = :UNLOCK_STATE;
    EXCEPTION WHEN SQLSTATE :UNLOCK_STATE THEN
    END;
  END IF;
  now_us := holdfast.now_1();
  SELECT EXISTS (SELECT 1 FROM holdfast.lock WHERE name = a_name AND holder = a_identity
      AND taken = 1 AND NOT rest AND ends_us > now_us AND fence >= a_fence::bigint
      AND kind IN :EXCLUSIVE_KINDS)
    OR EXISTS (SELECT 1 FROM holdfast.holder WHERE lock = a_name AND identity = a_identity
      AND NOT rest AND ends_us > now_us AND fence >= a_fence::bigint) INTO is_held;
  IF is_held AND NOT :STATE_IS_VERIFIED THEN
    is_held := holdfast.intact_1(holdfast.origin_1());
  END IF;
  IF NOT is_held THEN
    RAISE EXCEPTION 'the lease with fencing token % on lock % has ended, or belongs to another database',
      a_fence, a_name
      USING ERRCODE = :LEASE_LOST_STATE, HINT = 'Another process may hold the lock. Roll back.';
  END IF;
  -- The setting is local to the transaction, so the client can verify that it is in one.
  RETURN set_config('holdfast.guarded', a_identity, true);
END $guard$;

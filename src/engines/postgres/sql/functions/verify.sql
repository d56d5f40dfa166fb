-- Returns the state row, after starting a recovery if the locks were lost or copied from elsewhere.
-- Call it before locking any lock row.
CREATE OR REPLACE FUNCTION holdfast.verify_1() RETURNS holdfast.state
LANGUAGE plpgsql
SET jit = off AS $verify$
DECLARE
  s holdfast.state;
BEGIN
  SELECT st.* INTO s :FROM_COMPLETE_STATE;
  IF FOUND THEN RETURN s; END IF;
  IF holdfast.recover_1('') = 'again' THEN
    -- The error undoes this page. The client calls recover_1 itself, and then retries.
    RAISE EXCEPTION 'the recovery has not yet reached every lock'
      USING ERRCODE = :RECOVERY_UNFINISHED_STATE, HINT = 'Any acquire continues it.';
  END IF;
  SELECT * INTO s FROM holdfast.state WHERE id = 1;
  RETURN s;
END $verify$;

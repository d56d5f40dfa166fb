  -- Locks meta, and reads it into `m` and the state into `s`.
  -- The state row comes first, because cleanup may have locked it earlier in the same call.
  PERFORM 1 FROM holdfast.state WHERE id = 1 FOR UPDATE;
  SELECT * INTO m FROM holdfast.meta WHERE id = 1 FOR UPDATE;
  SELECT st.* INTO s FROM :STATE_TABLES WHERE :IS_VERIFIED;
  IF NOT FOUND THEN
    -- The client retries, and that call starts the recovery.
    RAISE EXCEPTION 'holdfast.meta changed during the call' USING ERRCODE = 'transaction_rollback';
  END IF;

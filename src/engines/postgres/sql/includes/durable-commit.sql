  -- Makes the commit wait for the disk and for any synchronous standby.
  PERFORM set_config('synchronous_commit', 'on', true)
    WHERE current_setting('synchronous_commit') IN ('off', 'local');

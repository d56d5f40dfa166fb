-- Returns the listener PID to store with a waiter, or 0 if no such listener exists in this
-- database. With a dead or misdirected listener, admit_1 would skip the waiter every time.
CREATE OR REPLACE FUNCTION :LIVE_LISTENER(process text) RETURNS text
LANGUAGE plpgsql AS $live_listener$
BEGIN
  IF process = '0' OR pg_try_advisory_xact_lock_shared(:ADVISORY_CLASS, process::int) THEN
    RETURN '0';
  END IF;
  RETURN process;
END $live_listener$;

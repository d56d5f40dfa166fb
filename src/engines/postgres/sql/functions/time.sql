-- Returns the server's time to a client that has no estimate of it yet.
CREATE OR REPLACE FUNCTION holdfast.time_1(call text) RETURNS text
LANGUAGE plpgsql AS $time$
BEGIN
  -- Fails if a lock call would: on a replica, or without privileges.
  PERFORM 1 FROM holdfast.state WHERE id = 1;
  RETURN holdfast.now_1();
END $time$;

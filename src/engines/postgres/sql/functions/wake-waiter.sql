-- Asks a waiter to check its status.
CREATE OR REPLACE FUNCTION :WAKE_WAITER(w holdfast.waiter) RETURNS void
LANGUAGE plpgsql AS $wake_waiter$
BEGIN
  IF w.process = 0 THEN
    UPDATE holdfast.waiter SET told = true WHERE lock = w.lock AND identity = w.identity;
  ELSE
    PERFORM pg_notify(:CHANNEL_PREFIX || w.process, w.identity);
  END IF;
END $wake_waiter$;

-- Applies a server-wide pause without discarding any lease: see MAY_BE_PAUSED. A held mutex or
-- election is extended instead, since the source of a copy may have handed it on.
CREATE OR REPLACE FUNCTION holdfast.pause_all_1(until_us bigint) RETURNS void
LANGUAGE plpgsql
SET enable_seqscan = on AS $pause_all$
DECLARE
  now_us bigint := holdfast.now_1();
BEGIN
  UPDATE holdfast.lock SET fence = 0, quiet_us = 0
    WHERE taken = 0 OR kind IN :EXCLUSIVE_KINDS AND (rest OR ends_us <= now_us);
  UPDATE holdfast.lock SET ends_us = greatest(ends_us, until_us) WHERE fence > 0;
END $pause_all$;

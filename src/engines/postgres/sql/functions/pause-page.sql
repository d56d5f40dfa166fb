-- Applies a server-wide pause to a page of locks without discarding any lease: see MAY_BE_PAUSED. A
-- held mutex or election is extended instead, since the source of a copy may have handed it on.
-- Returns the page's last name, or '' at the end.
CREATE OR REPLACE FUNCTION holdfast.pause_page_1(until_us bigint, after_name text) RETURNS text
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $pause_page$
DECLARE
  now_us bigint := holdfast.now_1();
  names text[] := ARRAY(SELECT name FROM holdfast.lock WHERE name > after_name
    ORDER BY name LIMIT :RECOVERY_PAGE_SIZE);
BEGIN
  UPDATE holdfast.lock SET fence = 0, quiet_us = 0 WHERE name = ANY (names)
    AND (taken = 0 OR kind IN :EXCLUSIVE_KINDS AND (rest OR ends_us <= now_us));
  UPDATE holdfast.lock SET ends_us = greatest(ends_us, until_us)
    WHERE name = ANY (names) AND fence > 0;
  RETURN coalesce(names[:RECOVERY_PAGE_SIZE], '');
END $pause_page$;

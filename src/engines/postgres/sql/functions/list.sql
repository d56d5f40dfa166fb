-- Replies with the next cursor, followed by a page of names that are in use. It never sweeps or
-- grants, because locking several rows could deadlock.

\set prefix args[1]
\set cursor args[2]
\set page_size args[3]
-- Bounds the work per call: there may be millions of idle names between two in use.
\set MAX_SCAN 10000
\set LAST_SCAN_OFFSET 9999
-- Includes the locks that a lost lease pauses.
\set LONG_LEASE_NAMES (SELECT lock FROM holdfast.long_lease WHERE ends_us > now_us)

CREATE OR REPLACE FUNCTION holdfast.list_1(call text) RETURNS text
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $list$
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint := holdfast.now_1();
  l holdfast.lock;
  names text[];
  scanned int := 0;
  last_name text;
BEGIN
  PERFORM holdfast.verify_1();
  SELECT name INTO last_name FROM holdfast.lock WHERE name > :cursor AND name >= :prefix
    ORDER BY name OFFSET :LAST_SCAN_OFFSET LIMIT 1;
  IF NOT starts_with(last_name, :prefix) THEN last_name := NULL; END IF;
  FOR l IN SELECT * FROM (SELECT * FROM holdfast.lock WHERE name > :cursor AND name >= :prefix
      ORDER BY name LIMIT :MAX_SCAN) page
      WHERE taken > 0 OR waiting > 0 OR name IN :LONG_LEASE_NAMES
      LIMIT :page_size::int LOOP
    EXIT WHEN NOT starts_with(l.name, :prefix);
    scanned := scanned + 1;
    -- If an entry may have expired, check for a live one. A waiter counts, since the next call
    -- would grant it the lock.
    IF l.quiet_us > now_us
      OR EXISTS (SELECT 1 FROM holdfast.long_lease WHERE lock = l.name AND ends_us > now_us)
      OR EXISTS (SELECT 1 FROM holdfast.waiter WHERE lock = l.name AND ends_us > now_us)
      OR EXISTS (SELECT 1 FROM (
          SELECT l.holder AS identity, l.rest, l.ends_us, l.granted_us, l.min_hold_us, l.delay_us
            WHERE l.kind IN :EXCLUSIVE_KINDS
          UNION ALL SELECT identity, rest, ends_us, granted_us, min_hold_us, delay_us
            FROM holdfast.holder WHERE lock = l.name) h
        WHERE h.ends_us > now_us OR holdfast.guarded_1(h.identity)
          OR NOT h.rest AND greatest(h.ends_us + h.delay_us, h.granted_us + h.min_hold_us) > now_us)
    THEN names := names || l.name; END IF;
    :cursor := l.name;
  END LOOP;
  RETURN concat_ws(:FIELD_SEPARATOR,
    CASE WHEN scanned < :page_size::int THEN coalesce(last_name, '') ELSE :cursor END,
    array_to_string(names, :FIELD_SEPARATOR));
END $list$;

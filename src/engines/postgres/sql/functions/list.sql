-- Replies with the next cursor, followed by a page of names that are in use. It never sweeps or
-- grants, because locking several rows could deadlock.

\set prefix args[1]
\set cursor args[2]
\set page_size args[3]
-- Bounds the work per call: there may be millions of idle names between two in use.
\set MAX_SCAN 10000
\set LAST_SCAN_OFFSET 9999
\set LOCKS holdfast.lock WHERE name > :cursor AND name >= :prefix ORDER BY name
\set RECORDS holdfast.long_lease WHERE lock > :cursor AND lock >= :prefix ORDER BY lock

CREATE OR REPLACE FUNCTION holdfast.list_1(call text) RETURNS text
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $list$
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint := holdfast.now_1();
  candidate text;
  l holdfast.lock;
  names text[];
  scanned int := 0;
  last_name text;
BEGIN
  PERFORM holdfast.verify_1();
  last_name := least((SELECT name FROM :LOCKS OFFSET :LAST_SCAN_OFFSET LIMIT 1),
    (SELECT lock FROM :RECORDS OFFSET :LAST_SCAN_OFFSET LIMIT 1));
  IF NOT starts_with(last_name, :prefix) THEN last_name := NULL; END IF;
  -- After data loss, a lock with a recorded lease or minimum hold has no row until it is used.
  FOR candidate IN SELECT name FROM (
        SELECT name FROM (SELECT * FROM :LOCKS LIMIT :MAX_SCAN) k WHERE taken > 0 OR waiting > 0
        UNION SELECT lock FROM (SELECT * FROM :RECORDS LIMIT :MAX_SCAN) r
          WHERE greatest(ends_us, hold_until_us) > now_us) page
      WHERE name <= coalesce(last_name, name) ORDER BY name LIMIT :page_size::int LOOP
    EXIT WHEN NOT starts_with(candidate, :prefix);
    scanned := scanned + 1;
    SELECT * INTO l FROM holdfast.lock WHERE name = candidate;
    -- If an entry may have expired, check for a live one. A waiter counts, since the next call
    -- would grant it the lock.
    IF l.quiet_us > now_us AND (l.taken > 0 OR l.waiting > 0)
      OR EXISTS (SELECT 1 FROM holdfast.long_lease WHERE lock = candidate
        AND (ends_us > now_us OR hold_until_us > now_us AND coalesce(l.fence, 0) = 0))
      OR EXISTS (SELECT 1 FROM holdfast.waiter WHERE lock = l.name AND ends_us > now_us)
      OR EXISTS (SELECT 1 FROM (
          SELECT l.holder AS identity, l.rest, l.ends_us, l.granted_us, l.min_hold_us, l.delay_us
            WHERE l.kind IN :EXCLUSIVE_KINDS AND l.taken > 0
          UNION ALL SELECT identity, rest, ends_us, granted_us, min_hold_us, delay_us
            FROM holdfast.holder WHERE lock = l.name) h
        WHERE h.ends_us > now_us OR holdfast.guarded_1(h.identity)
          OR NOT h.rest AND greatest(h.ends_us + h.delay_us, h.granted_us + h.min_hold_us) > now_us)
    THEN names := names || candidate; END IF;
    :cursor := candidate;
  END LOOP;
  RETURN concat_ws(:FIELD_SEPARATOR,
    CASE WHEN scanned < :page_size::int THEN coalesce(last_name, '') ELSE :cursor END,
    array_to_string(names, :FIELD_SEPARATOR));
END $list$;

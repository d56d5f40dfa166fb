-- Replies with the next cursor, followed by a page of the names that have a record of one kind.

\set kind args[1]
\set prefix args[2]
\set cursor args[3]
\set page_size args[4]

CREATE OR REPLACE FUNCTION holdfast.list_records_1(call text) RETURNS text
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $list$
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint := holdfast.now_1();
BEGIN
  RETURN (SELECT concat_ws(:FIELD_SEPARATOR,
      CASE WHEN count(*) < :page_size::int THEN '' ELSE max(name) END,
      string_agg(name, :FIELD_SEPARATOR) FILTER (WHERE expires_us > now_us))
    FROM (SELECT name, expires_us FROM holdfast.record
      WHERE kind = :kind AND name > :cursor AND name >= :prefix
      ORDER BY name LIMIT :page_size::int) page
    WHERE starts_with(name, :prefix));
END $list$;

-- Replies with the server's time, followed by the record's value if there is one.

\set kind args[1]
\set name args[2]

CREATE OR REPLACE FUNCTION holdfast.read_record_1(call text) RETURNS text
LANGUAGE plpgsql
SET enable_seqscan = off SET jit = off AS $read$
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint;
BEGIN
  -- Fails on a replica and during a restore, where the record may be stale or missing.
  PERFORM holdfast.verify_1();
  now_us := holdfast.now_1();
  RETURN concat_ws(:FIELD_SEPARATOR, now_us, (SELECT CASE WHEN expires_us > now_us THEN value END
    FROM holdfast.record WHERE kind = :kind AND name = :name));
END $read$;

-- Like write_record_1, but replies with an error instead of raising it. The server logs a statement
-- that fails, and this one may contain the value.
CREATE OR REPLACE FUNCTION holdfast.write_record_quietly_1(call text) RETURNS text
LANGUAGE plpgsql AS $write_quietly$
BEGIN
  RETURN holdfast.write_record_1(call);
EXCEPTION WHEN OTHERS OR query_canceled THEN
  RETURN :ERROR_PREFIX || SQLSTATE || SQLERRM;
END $write_quietly$;

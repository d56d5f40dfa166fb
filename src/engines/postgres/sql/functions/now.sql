-- The server's wall clock, in microseconds since the Unix epoch.
CREATE OR REPLACE FUNCTION holdfast.now_1() RETURNS bigint
LANGUAGE sql AS 'SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint';

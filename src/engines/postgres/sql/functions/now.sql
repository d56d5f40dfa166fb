-- The server's wall clock, in microseconds since the Unix epoch. Unlike extract, date_part avoids
-- slow numeric arithmetic, and its rounding error stays below half a microsecond until 2106.
CREATE OR REPLACE FUNCTION holdfast.now_1() RETURNS bigint
LANGUAGE sql AS $now$SELECT (date_part('epoch', clock_timestamp()) * 1000000)::bigint$now$;

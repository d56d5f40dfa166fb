-- Never called. Multigres drops unlogged tables at a promotion unless something depends on them,
-- and no other function has these row types in its signature.
CREATE OR REPLACE FUNCTION holdfast.keep_tables_1(holdfast.holder, holdfast.epoch) RETURNS void
LANGUAGE sql AS $keep_tables$ $keep_tables$;

-- Writes meta durably, and marks that version of it as this database's own.
CREATE OR REPLACE FUNCTION holdfast.save_meta_1(m holdfast.meta) RETURNS holdfast.state
LANGUAGE plpgsql AS $save_meta$
DECLARE
  s holdfast.state;
BEGIN
\ir ../includes/durable-commit.sql
  -- Pruning raises only the state row. A recent mark would put the next recovery's tokens ahead of
  -- the clock.
  m.fence := greatest(m.fence, (SELECT least(fence, holdfast.now_1() - :RETENTION_US)
    FROM holdfast.state WHERE id = 1));
  UPDATE holdfast.meta SET used_until_us = m.used_until_us, longest_us = m.longest_us,
    older_until_us = m.older_until_us, fence = m.fence WHERE id = 1 RETURNING xmin INTO s.meta_xmin;
  UPDATE holdfast.state SET meta_xmin = s.meta_xmin, used_until_us = m.used_until_us,
    longest_us = m.longest_us, fence = greatest(fence, m.fence) WHERE id = 1 RETURNING * INTO s;
  UPDATE holdfast.origin SET meta_xmin = s.meta_xmin, written = clock_timestamp()
    WHERE id = s.origin;
  RETURN s;
END $save_meta$;

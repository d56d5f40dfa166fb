-- Creates the missing rows of those locks that have a recorded lease or minimum hold. Their next
-- sweep restores the rest. Call it before locking any lock row.

\set name wanted
\ir ../includes/recorded-kind.sql

CREATE OR REPLACE FUNCTION holdfast.restore_rows_1(names text[]) RETURNS void
LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $restore_rows$
DECLARE
  now_us bigint := holdfast.now_1();
BEGIN
  INSERT INTO holdfast.lock (name, kind, fence, quiet_us, used_us)
    SELECT wanted, kind, 0, 0, now_us
      FROM (SELECT wanted, :RECORDED_KIND AS kind FROM unnest(names) wanted
        WHERE (SELECT 1 FROM holdfast.lock WHERE name = wanted LIMIT 1) IS NULL
        ORDER BY wanted COLLATE "C" OFFSET 0) missing
      WHERE kind IS NOT NULL
    ON CONFLICT DO NOTHING;
END $restore_rows$;

-- Creates the missing lock rows for the acquires among the entries of a batch, as ACQUIRE_GENERAL
-- would, and returns their names. A lock with a recorded lease gets that lease's kind, as in
-- restore_rows_1. The caller must have verified the state.
--
-- An INSERT cannot skip a row that another transaction is inserting. It times out instead, and is
-- repeated for each half of the entries.

\ir ../includes/batch-entry.sql
\set name wanted.name
\ir ../includes/recorded-kind.sql
\set IS_RECORDED (SELECT 1 FROM holdfast.long_lease WHERE lock = wanted.name LIMIT 1) = 1
\set HAS_HOLDERS (SELECT 1 FROM holdfast.holder WHERE lock = wanted.name LIMIT 1) = 1
\set HAS_WAITERS (SELECT 1 FROM holdfast.waiter WHERE lock = wanted.name LIMIT 1) = 1

CREATE OR REPLACE FUNCTION holdfast.create_rows_1(entries text[]) RETURNS text[]
LANGUAGE plpgsql
SET lock_timeout = '2ms' AS $create_rows$
DECLARE
  now_us bigint := holdfast.now_1();
  half int := cardinality(entries) / 2;
  names text[];
BEGIN
  -- The subqueries with LIMIT are index lookups. The planner may turn EXISTS into a full scan.
  WITH created AS (INSERT INTO holdfast.lock (name, kind, fence, quiet_us, used_us)
    SELECT name, CASE WHEN is_new THEN kind ELSE coalesce(:RECORDED_KIND, kind) END,
        CASE WHEN is_new THEN greatest(fence, 1) ELSE 0 END,
        CASE WHEN is_new THEN :NEVER ELSE 0 END, now_us
      FROM (SELECT wanted.*, st.fence, (st.paused_until_us > now_us OR :IS_RECORDED OR :HAS_HOLDERS
            OR :HAS_WAITERS OR :CAN_PREPARE AND holdfast.prepared_1(wanted.name))
            IS NOT TRUE AS is_new
          FROM holdfast.state st,
            (SELECT :ENTRY_NAME AS name, split_part(entry, :FIELD_SEPARATOR, 2) AS kind
              FROM unnest(entries) entry WHERE :ENTRY_IS_ACQUIRE) wanted
          WHERE st.id = 1 AND (SELECT 1 FROM holdfast.lock WHERE name = wanted.name LIMIT 1) IS NULL
          OFFSET 0) wanted
    ON CONFLICT DO NOTHING RETURNING name)
  SELECT array_agg(name) INTO names FROM created;
  RETURN names;
EXCEPTION WHEN lock_not_available THEN
  IF half = 0 THEN RETURN NULL; END IF;
  RETURN holdfast.create_rows_1(entries[1 : half]) || holdfast.create_rows_1(entries[half + 1 :]);
END $create_rows$;

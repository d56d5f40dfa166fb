-- Deletes a page of the records that expired before the cutoff.

\set PAGE_SIZE 100

CREATE OR REPLACE FUNCTION holdfast.sweep_records_1(cutoff_us bigint) RETURNS void
LANGUAGE plpgsql AS $sweep$
BEGIN
  DELETE FROM holdfast.record WHERE ctid = ANY (ARRAY(SELECT ctid FROM holdfast.record
    WHERE expires_us < cutoff_us ORDER BY expires_us LIMIT :PAGE_SIZE FOR UPDATE SKIP LOCKED));
END $sweep$;

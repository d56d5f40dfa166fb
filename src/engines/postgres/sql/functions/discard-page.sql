-- After data loss: deletes a page of the rows that survived, as in a restored dump. Returns whether
-- none is left. restore_rows_1 brings back the recorded locks when they are next used.
CREATE OR REPLACE FUNCTION holdfast.discard_page_1() RETURNS boolean
LANGUAGE plpgsql
SET enable_seqscan = off SET enable_bitmapscan = off SET jit = off AS $discard_page$
BEGIN
  DELETE FROM holdfast.lock WHERE ctid = ANY (ARRAY(SELECT ctid FROM holdfast.lock WHERE name > ''
    ORDER BY name LIMIT :RECOVERY_PAGE_SIZE));
  DELETE FROM holdfast.holder WHERE ctid = ANY (ARRAY(SELECT ctid FROM holdfast.holder
    ORDER BY lock LIMIT :RECOVERY_PAGE_SIZE));
  DELETE FROM holdfast.waiter WHERE ctid = ANY (ARRAY(SELECT ctid FROM holdfast.waiter
    ORDER BY lock LIMIT :RECOVERY_PAGE_SIZE));
  RETURN coalesce((SELECT min(name) FROM holdfast.lock WHERE name > ''),
    (SELECT min(lock) FROM holdfast.holder), (SELECT min(lock) FROM holdfast.waiter)) IS NULL;
END $discard_page$;

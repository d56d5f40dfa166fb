-- Verifies the state, and starts a recovery if the locks were lost or copied from elsewhere. It
-- handles one page of surviving locks, and replies 'again' if there are more. Otherwise it replies
-- '', and the state is verified.

\set VERSION_1_TABLES 'meta', 'epoch', 'lock', 'holder', 'waiter'
\set KEYED_TABLES (:VERSION_1_TABLES, 'state', 'origin', 'long_lease', 'record')
\set UNIQUE_KEYS 10
\set MAX_ROW_WAIT '100ms'

CREATE OR REPLACE FUNCTION holdfast.recover_1(call text) RETURNS text
LANGUAGE plpgsql
SET jit = off AS $recover$
DECLARE
  s holdfast.state;
  m holdfast.meta;
  here holdfast.origin;
  is_intact boolean;
  last_name text;
BEGIN
  PERFORM 1 :FROM_COMPLETE_STATE;
  IF FOUND THEN RETURN ''; END IF;
  -- A restore adds each key after the table's data. A row written earlier could become a duplicate.
  IF (SELECT count(*) FROM pg_class c JOIN pg_index i ON i.indrelid = c.oid
      WHERE c.relnamespace = to_regnamespace('holdfast') AND c.relname IN :KEYED_TABLES
        AND i.indisunique) < :UNIQUE_KEYS THEN
    RAISE EXCEPTION 'the schema holdfast lacks a primary key'
      USING ERRCODE = 'lock_not_available', HINT = 'Wait for the restore to finish.';
  END IF;
  -- If another call has verified the state meanwhile, the caller must not keep these rows: it goes
  -- on to wait for a lock row, whose owner may be waiting for them.
  BEGIN
    PERFORM 1 FROM holdfast.state WHERE id = 1 FOR UPDATE;
    INSERT INTO holdfast.meta (id, version) VALUES (1, 1) ON CONFLICT (id) DO NOTHING;
    SELECT * INTO m FROM holdfast.meta WHERE id = 1 FOR UPDATE;
    PERFORM 1 :FROM_COMPLETE_STATE;
    IF FOUND THEN RAISE EXCEPTION USING ERRCODE = :UNLOCK_STATE; END IF;
  EXCEPTION WHEN SQLSTATE :UNLOCK_STATE THEN
    RETURN '';
  END;
  -- This transaction now locks rows out of order. Other calls lock none until it commits, except
  -- those that were already running when meta or the schema changed, so it yields to them.
  PERFORM set_config('lock_timeout', :MAX_ROW_WAIT, true);

  SELECT * INTO s FROM holdfast.state WHERE id = 1;
  here := holdfast.origin_1();
  is_intact := holdfast.intact_1(here);
  -- Intact tables at another address or in other files were either moved or copied. A move loses
  -- nothing, so the leases are kept; the source of a copy may have granted more, so grants pause.
  IF NOT is_intact OR s.path = '' OR EXISTS (SELECT 1 FROM holdfast.origin o
    WHERE o.id = here.id AND o.started <> here.started
      AND (nullif(o.address, '') <> nullif(here.address, '')
        OR o.files_changed <> here.files_changed)) THEN
    -- Emptying both meta and the locks is a deliberate reset, as between two tests.
    IF m.used_until_us = 0 AND NOT EXISTS (SELECT 1 FROM holdfast.lock WHERE name = '') THEN
      s := NULL;
    END IF;
    -- If meta was emptied or overwritten, the state row may know of more recent grants.
    m.used_until_us := greatest(m.used_until_us, s.used_until_us);
    m.longest_us := greatest(m.longest_us, s.longest_us);
    s.paused_until_us := greatest(s.paused_until_us, holdfast.lost_until_1(m, here));
    IF is_intact THEN
      -- An empty path keeps the state unverified, and marks the cursor as that of this recovery.
      last_name := holdfast.pause_page_1(s.paused_until_us,
        CASE WHEN s.path = '' AND s.started = here.started THEN s.patrolled ELSE '' END);
      IF last_name <> '' THEN
        UPDATE holdfast.state SET path = '', started = here.started, patrolled = last_name
          WHERE id = 1;
        RETURN 'again';
      END IF;
    ELSIF NOT holdfast.discard_page_1() THEN
      -- The remaining rows must never pass for intact.
      UPDATE holdfast.state SET meta_xmin = '0' WHERE id = 1;
      DELETE FROM holdfast.epoch WHERE id = 1;
      RETURN 'again';
    END IF;
    IF m.used_until_us > 0 THEN
      SELECT * INTO m.fence, s.fence FROM holdfast.resume_tokens_1(m, s.fence);
    END IF;
    -- Close the usage window, so that a restart during the pause neither shortens nor extends it.
    m.older_until_us := s.paused_until_us;
    m.used_until_us := least(m.used_until_us, holdfast.now_1());
    m.longest_us := 0;
  ELSIF EXISTS (SELECT 1 FROM holdfast.epoch WHERE id = 1) THEN
    SELECT closed_until_us INTO s.paused_until_us FROM holdfast.epoch WHERE id = 1;
    m := holdfast.migrate_1(m, s.paused_until_us);
  END IF;

  DELETE FROM holdfast.epoch WHERE id = 1;
  INSERT INTO holdfast.lock (name, kind, fence, used_us) VALUES ('', '', 0, :NEVER)
    ON CONFLICT (name) DO NOTHING;
  here.meta_xmin := '0';
  DELETE FROM holdfast.origin WHERE id = here.id;
  INSERT INTO holdfast.origin SELECT here.*;
  DELETE FROM holdfast.state WHERE id = 1;
  INSERT INTO holdfast.state (id, meta_xmin, started, fresh_until_us, longest_us, used_until_us,
      fence, paused_until_us, path, origin, patrolled)
    VALUES (1, '0', here.started, 0, 0, 0, coalesce(s.fence, 0), s.paused_until_us,
      pg_relation_filepath('holdfast.state'), here.id, '');
  PERFORM holdfast.save_meta_1(m);
  RETURN '';
END $recover$;

-- The general path of acquire_1, for every kind of lock and every option.

\ir ../includes/acquire-request.sql
\ir ../includes/lock-row.sql
\ir ../includes/new-name.sql
\set IS_COVERED :IS_VERIFIED AND st.longest_us >= span_us AND st.fresh_until_us > started_us

CREATE OR REPLACE FUNCTION :ACQUIRE_GENERAL(a text[]) RETURNS text
LANGUAGE plpgsql AS $acquire_general$
DECLARE
  args ALIAS FOR a;
  now_us bigint;
  l holdfast.lock;
  w holdfast.waiter;
  is_paused boolean := false;
  ttl bigint := :ttl_us;
  span_us bigint := ttl + :lock_delay_us::bigint;
  started_us bigint := holdfast.now_1();
  -- The client counts its TTL from before the request, so it suffices that the start is covered.
  is_covered boolean := true;
  will_wait boolean := :wait = '1';
  -- 0 is a valid ticket, which sorts before all issued ones.
  restored_ticket bigint := nullif(:ticket, '');
  has_entry boolean := false;
  -- False after a sweep, which may have made room for waiters.
  is_settled boolean := true;
BEGIN
  SELECT * INTO l :FROM_LOCK AND EXISTS (SELECT 1 FROM :STATE_TABLES WHERE :IS_COVERED)
    :NEWEST FOR UPDATE;
  IF l.name IS NULL THEN
    -- A new name with nothing to recover. Its nonzero fencing token skips the checks below.
    INSERT INTO holdfast.lock (name, kind, fence, used_us)
      SELECT :name, :kind, greatest(st.fence, 1), started_us
        FROM :STATE_TABLES WHERE :IS_COVERED AND st.paused_until_us <= started_us AND :HAS_NO_PAST
      ON CONFLICT DO NOTHING RETURNING * INTO l;
  END IF;
  IF l.name IS NULL THEN
    is_covered := false;
    IF holdfast.recover_1('') = 'again' THEN RETURN 'again'; END IF;
    PERFORM holdfast.restore_rows_1(ARRAY[:name]);
    INSERT INTO holdfast.lock (name, kind, fence, used_us)
      VALUES (:name, :kind, 0, started_us) ON CONFLICT (name) DO NOTHING;
    SELECT * INTO l FROM holdfast.lock WHERE name = :name FOR UPDATE;
    -- Cleanup deleted the row in between. The client retries.
    IF l.name IS NULL THEN RETURN 'again'; END IF;
  END IF;
  now_us := holdfast.now_1();
  IF now_us > :not_after_us::bigint THEN RETURN concat_ws(:FIELD_SEPARATOR, 'late', now_us); END IF;
  IF :MAY_BE_PAUSED THEN
    -- Entries that outlived the lock's previous row are restored or counted by a sweep.
    IF l.taken > 0 OR :IS_RECORDED OR :HAS_HOLDERS OR l.waiting = 0 AND :HAS_WAITERS THEN
      -- A caller that retries never received its grant, so it need not wait for that lease.
      DELETE FROM holdfast.long_lease r WHERE lock = l.name AND identity = :identity AND :IS_LOST;
      l.quiet_us := 0;
    END IF;
    -- Checked below, once the free permits are known.
    is_paused := true;
    is_settled := l.waiting = 0;
  END IF;
  IF now_us >= l.quiet_us THEN
    l := holdfast.sweep_1(l, now_us);
    is_settled := false;
  END IF;
  IF l.kind <> :kind THEN
    IF l.taken > 0 OR l.waiting > 0
      OR l.fence > 0 AND :MAY_BE_PAUSED AND (holdfast.pause_1(l, 0, now_us)).remaining_us > 0 THEN
      l := holdfast.admit_1(l, now_us, '', 0);
      PERFORM holdfast.save_1(l, now_us);
      RETURN concat_ws(:FIELD_SEPARATOR, 'shape', now_us, l.kind, holdfast.capacity_1(l));
    END IF;
    l.kind := :kind;
    l.ends_us := 0;
  END IF;
  -- A retry extends the existing entry, and never shortens it.
  IF l.taken > 0 THEN
    IF l.kind IN :EXCLUSIVE_KINDS THEN
      has_entry := NOT l.rest AND l.holder = :identity;
      IF has_entry THEN l.ends_us := greatest(l.ends_us, now_us + ttl); END IF;
    ELSE
      UPDATE holdfast.holder SET ends_us = greatest(ends_us, now_us + ttl)
        WHERE lock = l.name AND identity = :identity AND NOT rest;
      has_entry := FOUND;
    END IF;
    IF has_entry THEN PERFORM holdfast.cover_2(l, :identity, span_us); END IF;
  END IF;
  IF NOT has_entry AND l.waiting > 0 THEN
    UPDATE holdfast.waiter SET ends_us = greatest(ends_us, now_us + :wait_ttl_us::bigint),
      told = false, process = :LIVE_LISTENER(:listener_pid)::int
      WHERE lock = l.name AND identity = :identity;
    has_entry := FOUND;
  END IF;
  IF NOT has_entry THEN
    w.lock := l.name;
    w.identity := :identity;
    w.told := false;
    w.permits := :permits;
    w.capacity := :capacity;
    w.fence := :min_fence;
    w.ends_us := now_us + :wait_ttl_us::bigint;
    w.grant_ttl_us := :grant_ttl_us;
    w.min_hold_us := :min_hold_us;
    w.delay_us := :lock_delay_us;
    w.about := :about;
    w.ticket := coalesce(restored_ticket, greatest(l.ticket + 1, now_us));
    l.ticket := greatest(l.ticket, w.ticket);
    IF is_paused THEN
      SELECT remaining_us IS NOT NULL INTO is_paused
        FROM holdfast.pause_1(l, w.capacity - l.taken - w.permits, now_us);
    END IF;
    IF l.waiting = 0 AND w.permits <= w.capacity - l.taken AND NOT is_paused THEN
      l := holdfast.grant_2(l, w, ttl, now_us);
      IF NOT is_covered OR w.min_hold_us > 0 THEN
        PERFORM holdfast.cover_2(l, w.identity, span_us, w.min_hold_us);
      END IF;
      PERFORM holdfast.save_1(l, now_us);
      RETURN concat_ws(:FIELD_SEPARATOR, 'held', now_us, l.fence, ttl);
    -- Even a caller that will not wait joins briefly if the queue may now advance up to it.
    ELSIF will_wait OR restored_ticket IS NOT NULL OR NOT is_settled THEN
      l.joined := l.joined + 1;
      w.joined := l.joined;
      w.process := :LIVE_LISTENER(:listener_pid);
      INSERT INTO holdfast.waiter SELECT w.*;
      l.waiting := l.waiting + 1;
      l.front := least(l.front, w.ticket);
      l.quiet_us := least(l.quiet_us, w.ends_us);
    END IF;
  END IF;
  IF l.waiting > 0 THEN
    l := holdfast.admit_1(l, now_us, :identity, ttl);
    IF NOT will_wait THEN
      DELETE FROM holdfast.waiter WHERE lock = l.name AND identity = :identity;
      IF FOUND THEN
        l.waiting := l.waiting - 1;
        l := holdfast.admit_1(l, now_us, '', 0);
      END IF;
    END IF;
  END IF;
  PERFORM holdfast.save_1(l, now_us);
  w.lock := NULL;
  RETURN :ENTRY_STATUS(l, :identity, now_us, w);
END $acquire_general$;

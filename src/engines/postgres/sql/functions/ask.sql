-- The general path of acquire_1, for every kind of lock and every option.

\ir ../includes/acquire-request.sql
\set ALL_PERMITS 2147483647

CREATE OR REPLACE FUNCTION holdfast.ask_1(a text[]) RETURNS text
LANGUAGE plpgsql AS $ask$
DECLARE
  args ALIAS FOR a;
  now_us bigint;
  l holdfast.lock;
  w holdfast.waiter;
  e holdfast.epoch;
  ttl bigint := :ttl_us;
  will_wait boolean := :wait = '1';
  -- 0 is a valid ticket, which sorts before all issued ones.
  restored_ticket bigint := nullif(:ticket, '');
  has_entry boolean := false;
  -- False after a sweep, which may have made room for waiters.
  is_settled boolean := true;
BEGIN
  SELECT * INTO l FROM holdfast.lock WHERE name = :name FOR UPDATE;
  IF l.name IS NULL THEN
    INSERT INTO holdfast.lock (name, kind, fence, used_us)
      VALUES (:name, :kind, 0, holdfast.now_1()) ON CONFLICT DO NOTHING;
    SELECT * INTO l FROM holdfast.lock WHERE name = :name FOR UPDATE;
    -- Cleanup deleted the row in between. The client retries.
    IF l.name IS NULL THEN RETURN 'again'; END IF;
  END IF;
  now_us := holdfast.now_1();
  IF now_us > :not_after_us::bigint THEN RETURN concat_ws(:FIELD_SEPARATOR, 'late', now_us); END IF;
  -- The row is new, or was created by a late request. Leases may have been lost in a crash, so
  -- apply the recovery pause, as a cooldown on all permits.
  IF l.fence = 0 THEN
    l.kind := :kind;
    e := holdfast.cover_1(l.name, ttl + :lock_delay_us::bigint);
    l.fence := e.fence;
    IF e.closed_until_us > now_us THEN
      l.quiet_us := e.closed_until_us;
      IF l.kind IN :EXCLUSIVE_KINDS THEN
        l.taken := 1;
        l.rest := true;
        l.ends_us := e.closed_until_us;
        l.granted_us := now_us;
      ELSE
        l.taken := :ALL_PERMITS;
        l.joined := 1;
        INSERT INTO holdfast.holder (lock, identity, joined, rest, permits, capacity, fence,
            ends_us, granted_us, min_hold_us, delay_us, about)
          VALUES (l.name, '', 1, true, l.taken, :capacity::bigint, 0, e.closed_until_us, now_us, 0,
            0, '');
      END IF;
    END IF;
  END IF;
  IF now_us >= l.quiet_us THEN
    l := holdfast.sweep_1(l, now_us);
    is_settled := false;
  END IF;
  IF l.kind <> :kind THEN
    IF l.taken > 0 OR l.waiting > 0 THEN
      l := holdfast.admit_1(l, now_us, '', 0);
      PERFORM holdfast.save_1(l, now_us);
      RETURN concat_ws(:FIELD_SEPARATOR, 'shape', now_us, l.kind, holdfast.capacity_1(l));
    END IF;
    l.kind := :kind;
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
    IF has_entry THEN PERFORM holdfast.cover_1(l.name, ttl + :lock_delay_us::bigint); END IF;
  END IF;
  IF NOT has_entry AND l.waiting > 0 THEN
    UPDATE holdfast.waiter SET ends_us = greatest(ends_us, now_us + :wait_ttl_us::bigint),
      told = false, process = holdfast.heard_1(:listener_pid)::int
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
    IF l.waiting = 0 AND w.permits <= w.capacity - l.taken THEN
      l := holdfast.grant_1(l, w, ttl, now_us);
    -- Even a caller that will not wait joins briefly if the queue may now advance up to it.
    ELSIF will_wait OR restored_ticket IS NOT NULL OR NOT is_settled THEN
      l.joined := l.joined + 1;
      w.joined := l.joined;
      w.process := holdfast.heard_1(:listener_pid);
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
  RETURN holdfast.spot_1(l, :identity, now_us);
END $ask$;

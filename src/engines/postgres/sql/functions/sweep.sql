-- Removes expired holders, cooldowns and waiters, and recomputes quiet_us. An expired lease becomes
-- a cooldown if a lock delay, a minimum hold or a guarded transaction requires it. The counters are
-- recomputed too, which repairs a lock whose rows were deleted by hand.
CREATE OR REPLACE FUNCTION holdfast.sweep_1(INOUT l holdfast.lock, t bigint)
LANGUAGE plpgsql AS $sweep$
DECLARE
  now_us ALIAS FOR t;
  h holdfast.holder;
  w holdfast.waiter;
  free_us bigint;
  counted bigint;
  next_expiry_us bigint := :NEVER;
BEGIN
  IF l.fence = 0 THEN l := holdfast.restore_1(l, now_us); END IF;
  IF l.kind IN :EXCLUSIVE_KINDS THEN
    IF l.taken > 0 AND l.ends_us <= now_us THEN
      free_us := holdfast.free_1(l.holder, CASE WHEN l.rest THEN l.ends_us ELSE
        greatest(l.ends_us + l.delay_us, l.granted_us + l.min_hold_us) END, now_us);
      IF free_us > now_us THEN
        l.rest := true;
        l.ends_us := free_us;
      ELSE
        l.taken := 0;
      END IF;
    END IF;
    IF l.taken > 0 THEN next_expiry_us := l.ends_us; END IF;
  ELSIF l.taken > 0 OR l.fence = 0 THEN
    FOR h IN DELETE FROM holdfast.holder WHERE lock = l.name AND ends_us <= now_us RETURNING * LOOP
      IF NOT h.rest THEN
        h.ends_us := greatest(h.ends_us + h.delay_us, h.granted_us + h.min_hold_us);
      END IF;
      -- free_1 would keep an advisory lock for each of possibly thousands of holders. None is
      -- needed, since guard_1 rejects expired leases.
      IF h.ends_us <= now_us AND holdfast.guarded_1(h.identity) THEN
        h.ends_us := now_us + :GUARD_POLL_US;
      END IF;
      IF h.ends_us > now_us THEN
        l.joined := l.joined + 1;
        h.joined := l.joined;
        h.rest := true;
        INSERT INTO holdfast.holder SELECT h.*;
      ELSE
        l.taken := l.taken - h.permits;
      END IF;
    END LOOP;
    SELECT coalesce(min(ends_us), next_expiry_us), coalesce(sum(permits), 0)
      INTO next_expiry_us, counted FROM holdfast.holder WHERE lock = l.name;
    IF counted < l.taken THEN
      -- The missing holders may still be working. Their permits cool down until they have expired.
      SELECT greatest(older_until_us, least(l.used_us, used_until_us) + longest_us,
          (SELECT max(greatest(r.ends_us, r.hold_until_us)) FROM holdfast.long_lease r
            WHERE r.lock = l.name))
        INTO free_us FROM holdfast.meta WHERE id = 1;
      IF free_us > now_us THEN
        l.joined := l.joined + 1;
        INSERT INTO holdfast.holder (lock, identity, joined, rest, permits, capacity, fence,
            ends_us, granted_us, min_hold_us, delay_us, about)
          VALUES (l.name, '', l.joined, true, l.taken - counted, l.taken, 0, free_us, now_us, 0, 0,
            '');
        counted := l.taken;
        next_expiry_us := least(next_expiry_us, free_us);
      END IF;
    END IF;
    l.taken := counted;
  END IF;
  IF l.waiting > 0 OR l.fence = 0 THEN
    FOR w IN DELETE FROM holdfast.waiter
      WHERE lock = l.name AND ticket >= l.front AND ends_us <= now_us RETURNING * LOOP
      PERFORM :WAKE_WAITER(w);
    END LOOP;
    SELECT least(min(ends_us), next_expiry_us), count(*) INTO next_expiry_us, l.waiting
      FROM holdfast.waiter WHERE lock = l.name AND ticket >= l.front;
  END IF;
  l.quiet_us := next_expiry_us;
END $sweep$;

-- Removes expired holders, cooldowns and waiters, and recomputes quiet_us. An expired lease becomes
-- a cooldown if a lock delay, a minimum hold or a guarded transaction requires it.
CREATE OR REPLACE FUNCTION holdfast.sweep_1(INOUT l holdfast.lock, t bigint)
LANGUAGE plpgsql AS $sweep$
DECLARE
  now_us ALIAS FOR t;
  h holdfast.holder;
  w holdfast.waiter;
  free_us bigint;
  next_expiry_us bigint := :NEVER;
BEGIN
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
  ELSIF l.taken > 0 THEN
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
    SELECT coalesce(min(ends_us), next_expiry_us) INTO next_expiry_us FROM holdfast.holder
      WHERE lock = l.name;
  END IF;
  IF l.waiting > 0 THEN
    FOR w IN DELETE FROM holdfast.waiter WHERE lock = l.name AND ends_us <= now_us RETURNING * LOOP
      l.waiting := l.waiting - 1;
      PERFORM holdfast.tell_1(w);
    END LOOP;
    SELECT least(min(ends_us), next_expiry_us) INTO next_expiry_us FROM holdfast.waiter
      WHERE lock = l.name;
  END IF;
  l.quiet_us := next_expiry_us;
END $sweep$;

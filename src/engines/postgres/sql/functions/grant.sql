-- Makes `w` a holder for `ttl` us. The caller dequeues `w`, covers the lease, and saves `l`.
CREATE OR REPLACE FUNCTION holdfast.grant_2(INOUT l holdfast.lock, w holdfast.waiter, ttl bigint,
  now_us bigint)
LANGUAGE plpgsql AS $grant$
BEGIN
  IF l.fence = 0 THEN
    SELECT fence INTO l.fence FROM holdfast.state WHERE id = 1;
    -- See MAY_BE_PAUSED.
    SELECT coalesce(max(ends_us), 0) INTO l.ends_us FROM holdfast.long_lease WHERE lock = l.name;
  END IF;
  l.fence := greatest(l.fence + 1, now_us, w.fence);
  l.taken := l.taken + w.permits;
  l.quiet_us := least(l.quiet_us, now_us + ttl);
  IF l.kind IN :EXCLUSIVE_KINDS THEN
    l.holder := w.identity;
    l.rest := false;
    l.ends_us := now_us + ttl;
    l.granted_us := now_us;
    l.min_hold_us := w.min_hold_us;
    l.delay_us := w.delay_us;
    l.about := w.about;
  ELSE
    l.joined := l.joined + 1;
    INSERT INTO holdfast.holder (lock, identity, joined, rest, permits, capacity, fence, ends_us,
        granted_us, min_hold_us, delay_us, about)
      VALUES (l.name, w.identity, l.joined, false, w.permits, w.capacity, l.fence, now_us + ttl,
        now_us, w.min_hold_us, w.delay_us, w.about);
  END IF;
END $grant$;

-- Returns a lock's holders and first waiters as JSON, or '' if the lock is idle.

\set MAX_WAITERS 100

CREATE OR REPLACE FUNCTION holdfast.inspect_1(a_name text) RETURNS text
LANGUAGE plpgsql AS $inspect$
DECLARE
  now_us bigint;
  l holdfast.lock;
  lock_capacity bigint;
BEGIN
  SELECT * INTO l FROM holdfast.lock WHERE name = a_name;
  IF NOT FOUND OR l.taken = 0 AND l.waiting = 0 THEN RETURN ''; END IF;
  SELECT * INTO l FROM holdfast.lock WHERE name = a_name FOR UPDATE;
  IF NOT FOUND THEN RETURN ''; END IF;
  now_us := holdfast.now_1();
  IF now_us >= l.quiet_us THEN
    l := holdfast.sweep_1(l, now_us);
    IF l.waiting > 0 THEN l := holdfast.admit_1(l, now_us, '', 0); END IF;
    PERFORM holdfast.save_1(l, now_us);
  END IF;
  IF l.taken = 0 AND l.waiting = 0 THEN RETURN ''; END IF;
  lock_capacity := holdfast.capacity_1(l);
  RETURN json_build_object('kind', l.kind, 'capacity', lock_capacity, 'waiting', l.waiting,
    'holders', (SELECT coalesce(json_agg(json_build_object(
        'identity', CASE WHEN rest THEN '' ELSE identity END,
        'permits', least(permits, lock_capacity), 'fence', fence, 'ttlUs', ends_us - now_us,
        'heldUs', now_us - granted_us, 'about', about)
        ORDER BY rest, joined), '[]')
      FROM (SELECT rest, identity, permits, fence, ends_us, granted_us, about, joined
          FROM holdfast.holder WHERE lock = l.name
        UNION ALL SELECT l.rest, l.holder, 1, l.fence, l.ends_us, l.granted_us, l.about, 0
          WHERE l.kind IN :EXCLUSIVE_KINDS AND l.taken > 0) h),
    'waiters', (SELECT coalesce(json_agg(json_build_object('identity', identity, 'permits', permits,
        'about', about) ORDER BY ticket, joined), '[]')
      FROM (SELECT * FROM holdfast.waiter WHERE lock = l.name AND ticket >= l.front
        ORDER BY ticket, joined LIMIT :MAX_WAITERS) w));
END $inspect$;

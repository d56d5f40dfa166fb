-- Returns a lock's holders and first waiters as JSON, or '' if the lock is idle. The request is
-- the name, optionally followed by the number of waiters to list.
--
-- Early 0.1.0 builds expect a pause as a cooldown, which they can release by force. It is the last
-- of the holders, and clients that read `recovery` drop it.

\set MAX_WAITERS 100

CREATE OR REPLACE FUNCTION holdfast.inspect_1(a_name text) RETURNS text
LANGUAGE plpgsql
SET jit = off AS $inspect$
DECLARE
  now_us bigint;
  l holdfast.lock;
  lock_capacity bigint;
  pause_us bigint;
  pause_scope text;
  waiter_limit int := coalesce(nullif(split_part(a_name, :FIELD_SEPARATOR, 2), '')::int,
    :MAX_WAITERS);
BEGIN
  a_name := split_part(a_name, :FIELD_SEPARATOR, 1);
  PERFORM holdfast.verify_1();
  PERFORM holdfast.restore_rows_1(ARRAY[a_name]);
  SELECT * INTO l FROM holdfast.lock WHERE name = a_name;
  IF l.taken > 0 OR l.waiting > 0 OR :MAY_BE_PAUSED THEN
    SELECT * INTO l FROM holdfast.lock WHERE name = a_name FOR UPDATE;
  END IF;
  now_us := holdfast.now_1();
  IF l.name IS NULL THEN
    SELECT a_name, 'mutex', 0, 0, 0 INTO l.name, l.kind, l.fence, l.taken, l.waiting;
  ELSIF (l.taken > 0 OR l.waiting > 0) AND now_us >= l.quiet_us OR :MAY_BE_PAUSED THEN
    l := holdfast.sweep_1(l, now_us);
    IF l.waiting > 0 THEN l := holdfast.admit_1(l, now_us, '', 0); END IF;
    PERFORM holdfast.save_1(l, now_us);
  END IF;
  lock_capacity := holdfast.capacity_1(l);
  IF :MAY_BE_PAUSED AND l.taken < lock_capacity THEN
    SELECT * INTO pause_us, pause_scope FROM holdfast.pause_1(l, 0, now_us);
  END IF;
  IF l.taken = 0 AND l.waiting = 0 AND pause_us IS NULL THEN RETURN ''; END IF;
  RETURN json_strip_nulls(json_build_object('kind', l.kind, 'capacity', lock_capacity,
    'waiting', l.waiting,
    'recovery', CASE WHEN pause_us > 0 THEN
      json_build_object('remainingMs', ceil(pause_us / 1000.0), 'scope', pause_scope) END,
    'holders', (SELECT coalesce(json_agg(json_build_object(
        'identity', CASE WHEN rest THEN '' ELSE identity END,
        'permits', least(permits, lock_capacity), 'fence', fence, 'ttlUs', ends_us - now_us,
        'heldUs', now_us - granted_us, 'about', about)
        ORDER BY rest, joined), '[]')
      FROM (SELECT rest, identity, permits, fence, ends_us, granted_us, about, joined
          FROM holdfast.holder WHERE lock = l.name
        UNION ALL SELECT l.rest, l.holder, 1, l.fence, l.ends_us, l.granted_us, l.about, 0
          WHERE l.kind IN :EXCLUSIVE_KINDS AND l.taken > 0
        UNION ALL SELECT true, '', lock_capacity, :PLACEHOLDER_FENCE, now_us + pause_us, now_us, '',
          :NEVER WHERE pause_us > 0) h),
    'waiters', (SELECT coalesce(json_agg(json_build_object('identity', identity, 'permits', permits,
        'about', about, 'ticket', ticket, 'nowUs', now_us, 'capacity', capacity)
        ORDER BY ticket, joined), '[]')
      FROM (SELECT * FROM holdfast.waiter WHERE lock = l.name AND ticket >= l.front
        ORDER BY ticket, joined LIMIT waiter_limit) w)));
END $inspect$;

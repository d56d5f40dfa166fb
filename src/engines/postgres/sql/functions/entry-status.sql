-- Formats an entry's status as a reply: held, waiting or absent. A caller that already has the
-- waiter's row and position passes `w` and `ahead` to save the lookups. A `w` without a lock name
-- only supplies the permits and capacity that were requested.
CREATE OR REPLACE FUNCTION :ENTRY_STATUS(l holdfast.lock, a_identity text, t bigint,
  w holdfast.waiter DEFAULT NULL, ahead bigint DEFAULT 0) RETURNS text
LANGUAGE plpgsql AS $entry_status$
DECLARE
  now_us ALIAS FOR t;
  h holdfast.holder;
  is_exclusive boolean := l.kind IN :EXCLUSIVE_KINDS;
  check_at_us bigint := l.quiet_us;
  spare bigint := w.capacity - l.taken - w.permits;
  is_occupied boolean := l.taken > 0;
  pause_us bigint;
  pause_scope text;
BEGIN
  IF w.lock IS NULL THEN
    IF is_exclusive THEN
      IF l.taken > 0 AND NOT l.rest AND l.holder = a_identity THEN
        RETURN concat_ws(:FIELD_SEPARATOR, 'held', now_us, l.fence, l.ends_us - now_us);
      END IF;
    ELSIF l.taken > 0 THEN
      SELECT * INTO h FROM holdfast.holder
        WHERE lock = l.name AND identity = a_identity AND NOT rest;
      IF h.lock IS NOT NULL THEN
        RETURN concat_ws(:FIELD_SEPARATOR, 'held', now_us, h.fence, h.ends_us - now_us);
      END IF;
    END IF;
    IF l.waiting > 0 THEN
      SELECT * INTO w FROM holdfast.waiter WHERE lock = l.name AND identity = a_identity;
    END IF;
    -- Count from the nearer end, so that joining a long queue costs no more than a short one.
    IF l.ticket - w.ticket < w.ticket - l.front THEN
      SELECT l.waiting - 1 - count(*) INTO ahead FROM holdfast.waiter
        WHERE lock = l.name AND ticket >= w.ticket AND (ticket, joined) > (w.ticket, w.joined);
    ELSIF w.lock IS NOT NULL THEN
      SELECT count(*) INTO ahead FROM holdfast.waiter
        WHERE lock = l.name AND ticket BETWEEN l.front AND w.ticket
          AND (ticket, joined) < (w.ticket, w.joined);
    END IF;
  END IF;
  IF is_exclusive THEN
    h.identity := CASE WHEN l.rest THEN '' ELSE l.holder END;
    h.about := l.about;
    IF NOT l.rest THEN
      check_at_us := greatest(l.ends_us + l.delay_us, l.granted_us + l.min_hold_us);
    ELSE
      check_at_us := l.ends_us;
    END IF;
  ELSIF l.taken > 0 THEN
    SELECT CASE WHEN rest THEN '' ELSE identity END, about INTO h.identity, h.about
      FROM holdfast.holder WHERE lock = l.name LIMIT 1;
  END IF;
  IF ahead > 0 THEN check_at_us := w.ends_us; END IF;
  spare := coalesce(w.capacity - l.taken - w.permits, spare);
  IF :MAY_BE_PAUSED AND spare >= 0 THEN
    SELECT * INTO pause_us, pause_scope FROM holdfast.pause_1(l, spare, now_us);
    IF pause_us > 0 THEN
      is_occupied := false;
      h.identity := '';
      h.about := '';
      check_at_us := least(w.ends_us, now_us + pause_us, CASE WHEN l.taken > 0 THEN l.quiet_us END);
    END IF;
  END IF;
  IF w.lock IS NULL THEN
    RETURN concat_ws(:FIELD_SEPARATOR, 'absent', now_us, is_occupied::int, h.identity, h.about,
      pause_us, pause_scope);
  END IF;
  RETURN concat_ws(:FIELD_SEPARATOR, 'waiting', now_us, ahead, w.ticket,
    greatest(0, check_at_us - now_us), w.ends_us, w.process, is_occupied::int, h.identity, h.about,
    pause_us, pause_scope);
END $entry_status$;

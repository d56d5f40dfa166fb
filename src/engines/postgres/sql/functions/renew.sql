-- Extends a batch of holders and waiters, and replies with the status of each.

\set name args[i]
\set kind args[i + 1]
\set identity args[i + 2]
\set ttl_us args[i + 3]
\set wait_ttl_us args[i + 4]
\set lock_delay_us args[i + 5]
\set min_fence args[i + 6]
\set listener_pid args[i + 7]
\set FIELDS_PER_ENTRY 8

CREATE OR REPLACE FUNCTION holdfast.renew_1(call text) RETURNS text
LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $renew$
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  names text[];
  replies text[];
  now_us bigint;
  l holdfast.lock;
  s holdfast.state := holdfast.verify_1();
  span_us bigint;
  is_covered boolean;
  holder_fence bigint;
  has_entry boolean;
  w holdfast.waiter;
  -- The waiter that was renewed last, and how many are ahead of it.
  previous holdfast.waiter;
  ahead bigint;
BEGIN
  FOR i IN 1 .. array_length(args, 1) BY :FIELDS_PER_ENTRY LOOP
    names := names || :name;
  END LOOP;
  PERFORM holdfast.restore_rows_1(names);
  -- Lock in name order to avoid deadlocks. A row created after this is not locked and must not be
  -- saved, or a concurrent grant would be overwritten.
  names := ARRAY(SELECT name FROM holdfast.lock WHERE name = ANY (names) ORDER BY name FOR UPDATE);
  now_us := holdfast.now_1();
  FOR i IN 1 .. array_length(args, 1) BY :FIELDS_PER_ENTRY LOOP
    span_us := :ttl_us::bigint + :lock_delay_us::bigint;
    is_covered := s.fresh_until_us > now_us AND s.longest_us >= span_us;
    -- Fast path: the holder of a mutex or election.
    UPDATE holdfast.lock SET ends_us = greatest(ends_us, now_us + :ttl_us::bigint),
      fence = greatest(fence, :min_fence::bigint), used_us = now_us,
      quiet_us = CASE waiting WHEN 0 THEN greatest(ends_us, now_us + :ttl_us::bigint)
        ELSE quiet_us END
      WHERE name = :name AND holder = :identity AND kind = :kind AND taken = 1 AND NOT rest
        AND (quiet_us > now_us OR waiting = 0 AND ends_us > now_us) AND kind IN :EXCLUSIVE_KINDS
      RETURNING * INTO l;
    IF FOUND THEN
      IF NOT is_covered THEN PERFORM holdfast.cover_2(l, :identity, span_us); END IF;
      replies := replies ||
        concat_ws(:FIELD_SEPARATOR, 'held', now_us, l.fence, l.ends_us - now_us);
      CONTINUE;
    END IF;
    SELECT * INTO l FROM holdfast.lock WHERE name = :name AND name = ANY (names);
    IF NOT FOUND OR l.kind <> :kind THEN
      replies := replies || concat_ws(:FIELD_SEPARATOR, 'absent', now_us, 0);
      CONTINUE;
    END IF;
    -- Nothing announces the end of a pause, so check whether the queue can advance.
    IF :MAY_BE_PAUSED AND now_us < l.quiet_us AND previous.lock IS DISTINCT FROM l.name THEN
      l := holdfast.admit_1(l, now_us, :identity, :ttl_us::bigint);
      PERFORM holdfast.save_1(l, now_us);
    END IF;
    -- Fast path: a waiter, if nothing has expired. The lock row is not rewritten, and the position
    -- is counted from the previous waiter so that a long queue does not take quadratic time.
    IF now_us < l.quiet_us AND l.waiting > 0 THEN
      UPDATE holdfast.waiter SET ends_us = greatest(ends_us, now_us + :wait_ttl_us::bigint),
        told = false, process = :LIVE_LISTENER(:listener_pid)::int
        WHERE lock = l.name AND identity = :identity RETURNING * INTO w;
      IF FOUND THEN
        IF previous.lock IS DISTINCT FROM l.name THEN
          previous.lock := l.name;
          previous.ticket := l.front;
          previous.joined := 0;
          ahead := 0;
        END IF;
        IF (w.ticket, w.joined) >= (previous.ticket, previous.joined) THEN
          SELECT ahead + count(*) INTO ahead FROM holdfast.waiter WHERE lock = l.name
            AND (ticket, joined) >= (previous.ticket, previous.joined)
            AND (ticket, joined) < (w.ticket, w.joined);
        ELSE
          SELECT ahead - count(*) INTO ahead FROM holdfast.waiter WHERE lock = l.name
            AND (ticket, joined) >= (w.ticket, w.joined)
            AND (ticket, joined) < (previous.ticket, previous.joined);
        END IF;
        previous := w;
        replies := replies || :ENTRY_STATUS(l, w.identity, now_us, w, ahead);
        CONTINUE;
      END IF;
    END IF;
    IF now_us >= l.quiet_us THEN l := holdfast.sweep_1(l, now_us); END IF;
    has_entry := false;
    IF l.taken > 0 THEN
      IF l.kind IN :EXCLUSIVE_KINDS THEN
        has_entry := NOT l.rest AND l.holder = :identity;
        IF has_entry THEN
          l.ends_us := greatest(l.ends_us, now_us + :ttl_us::bigint);
          l.fence := greatest(l.fence, :min_fence::bigint);
        END IF;
      ELSE
        UPDATE holdfast.holder SET ends_us = greatest(ends_us, now_us + :ttl_us::bigint),
          fence = greatest(fence, :min_fence::bigint)
          WHERE lock = l.name AND identity = :identity AND NOT rest
          RETURNING fence INTO holder_fence;
        has_entry := FOUND;
        -- Only a grant may replace the token 0: see MAY_BE_PAUSED.
        IF has_entry AND l.fence > 0 THEN l.fence := greatest(l.fence, holder_fence); END IF;
      END IF;
    END IF;
    IF has_entry AND NOT is_covered THEN PERFORM holdfast.cover_2(l, :identity, span_us); END IF;
    IF l.waiting > 0 THEN
      IF NOT has_entry THEN
        UPDATE holdfast.waiter SET ends_us = greatest(ends_us, now_us + :wait_ttl_us::bigint),
          told = false, process = :LIVE_LISTENER(:listener_pid)::int
          WHERE lock = l.name AND identity = :identity;
      END IF;
      l := holdfast.admit_1(l, now_us, :identity, :ttl_us::bigint);
    END IF;
    PERFORM holdfast.save_1(l, now_us);
    replies := replies || :ENTRY_STATUS(l, :identity, now_us);
  END LOOP;
  RETURN array_to_string(replies, :ENTRY_SEPARATOR);
END $renew$;

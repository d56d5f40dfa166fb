-- Grants the lock or queues the caller. Handles the common cases of a mutex or election itself, and
-- delegates the rest to ACQUIRE_GENERAL. Replies like ENTRY_STATUS, or with late, shape or again.
--
-- JIT is off because, with enable_nestloop off, the join looks costly enough to be compiled.

\ir ../includes/acquire-request.sql
\ir ../includes/lock-row.sql
\ir ../includes/new-name.sql
\set GIVEN_TICKET nullif(:ticket, '')::bigint
\set SPAN_US :ttl_us::bigint + :lock_delay_us::bigint
\set IS_COVERED :IS_VERIFIED AND st.fresh_until_us > now_us AND st.longest_us >= :SPAN_US

CREATE OR REPLACE FUNCTION holdfast.acquire_1(call text) RETURNS text
LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $acquire$
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint := holdfast.now_1();
  new_fence bigint;
  address tid;
  is_free boolean;
  l holdfast.lock;
BEGIN
  IF :min_fence = '0' AND :min_hold_us = '0' AND :kind IN :EXCLUSIVE_KINDS
    AND now_us <= :not_after_us::bigint THEN
    -- Starting a statement costs more than running it, so a cheap one picks the path.
    SELECT ctid, taken = 0 INTO address, is_free :FROM_LOCK :NEWEST;
    IF is_free THEN
      -- Fast path: the lock is free.
      UPDATE holdfast.lock k SET fence = greatest(k.fence + 1, now_us), taken = 1, used_us = now_us,
        quiet_us = now_us + :ttl_us::bigint, holder = :identity, rest = false,
        ends_us = now_us + :ttl_us::bigint, granted_us = now_us, min_hold_us = 0,
        delay_us = :lock_delay_us::bigint, about = :about
        FROM :STATE_TABLES
        WHERE k.ctid = address AND k.name = :name AND k.kind = :kind AND k.taken = 0
          AND k.waiting = 0 AND k.fence > 0 AND :ticket = '' AND :IS_COVERED
        RETURNING k.fence INTO new_fence;
    ELSIF address IS NULL AND :ticket = '' THEN
      -- Fast path: the name is new.
      INSERT INTO holdfast.lock (name, kind, fence, taken, used_us, quiet_us, holder, ends_us,
          granted_us, delay_us, about)
        SELECT :name, :kind, greatest(st.fence + 1, now_us), 1, now_us, now_us + :ttl_us::bigint,
            :identity, now_us + :ttl_us::bigint, now_us, :lock_delay_us::bigint, :about
          FROM :STATE_TABLES WHERE :IS_COVERED AND st.paused_until_us <= now_us AND :HAS_NO_PAST
        ON CONFLICT DO NOTHING RETURNING fence INTO new_fence;
    END IF;
    IF new_fence IS NOT NULL THEN
      -- Check again after waiting for the row. The caller may have given up and released in the
      -- meantime, so the grant would leak.
      IF holdfast.now_1() <= :not_after_us::bigint THEN
        RETURN concat_ws(:FIELD_SEPARATOR, 'held', now_us, new_fence, :ttl_us);
      END IF;
      UPDATE holdfast.lock SET taken = 0, quiet_us = :NEVER WHERE name = :name;
    ELSIF :wait = '1' THEN
      -- Fast path: join the end of the queue.
      SELECT ctid INTO address :FROM_LOCK AND :STATE_IS_VERIFIED :NEWEST FOR UPDATE;
      UPDATE holdfast.lock k SET ticket = coalesce(:GIVEN_TICKET, greatest(k.ticket + 1, now_us)),
        joined = k.joined + 1, waiting = k.waiting + 1,
        quiet_us = least(k.quiet_us, now_us + :wait_ttl_us::bigint), used_us = now_us
        WHERE k.ctid = address AND k.kind = :kind AND k.taken = 1
          AND k.quiet_us > now_us AND k.holder <> :identity
          AND k.ticket <= coalesce(:GIVEN_TICKET, :NEVER)
        RETURNING * INTO l;
      IF FOUND THEN
        IF holdfast.now_1() <= :not_after_us::bigint THEN
          :listener_pid := :LIVE_LISTENER(:listener_pid);
          INSERT INTO holdfast.waiter (lock, ticket, joined, identity, process, told, permits,
              capacity, fence, ends_us, grant_ttl_us, min_hold_us, delay_us, about)
            VALUES (:name, l.ticket, l.joined, :identity, :listener_pid::int, false, 1, 1, 0,
              now_us + :wait_ttl_us::bigint, :grant_ttl_us::bigint, 0, :lock_delay_us::bigint,
              :about)
            ON CONFLICT (lock, identity) DO NOTHING;
          IF FOUND THEN
            RETURN concat_ws(:FIELD_SEPARATOR, 'waiting', now_us, l.waiting - 1, l.ticket,
              CASE WHEN l.waiting > 1 THEN :wait_ttl_us::bigint WHEN l.rest THEN l.ends_us - now_us
                ELSE greatest(l.ends_us + l.delay_us, l.granted_us + l.min_hold_us) - now_us END,
              now_us + :wait_ttl_us::bigint, :listener_pid, 1,
              CASE WHEN l.rest THEN '' ELSE l.holder END, l.about);
          END IF;
        END IF;
        -- The caller is already queued, or the request is late.
        UPDATE holdfast.lock SET waiting = waiting - 1 WHERE name = :name;
      END IF;
    END IF;
  END IF;
  RETURN :ACQUIRE_GENERAL(args);
END $acquire$;

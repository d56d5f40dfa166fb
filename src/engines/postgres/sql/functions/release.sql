-- Removes a holder or waiter and grants the freed permits. Replies 1 if the entry existed, else 0.
--
-- The two blocks are siblings because plpgsql.extra_errors can reject shadowed variables.

\set name args[1]
\set kind args[2]
\set identity args[3]
\set min_hold_us args[4]
\set force args[5]
\set fence args[6]
-- Every waiter checks its status at least this often.
\set MAX_WAITER_RENEWAL_US 3400000

CREATE OR REPLACE FUNCTION holdfast.release_1(call text) RETURNS text
LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $release$
BEGIN
-- Fast paths: an unguarded mutex or election that cannot have a row in long_lease.
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint := holdfast.now_1();
  queue_length bigint;
  front_ticket bigint;
  next_expiry_us bigint;
  notified text;
BEGIN
  IF :min_hold_us = '0' AND :identity <> '' AND :kind IN :EXCLUSIVE_KINDS
    AND pg_try_advisory_xact_lock(hashtextextended(:identity, :ADVISORY_CLASS)) THEN
    -- If there are waiters, this only locks the row, so that the next statement sees all of them.
    UPDATE holdfast.lock SET taken = CASE waiting WHEN 0 THEN 0 ELSE 1 END, used_us = now_us,
      quiet_us = CASE waiting WHEN 0 THEN :NEVER ELSE quiet_us END
      WHERE name = :name AND kind = :kind AND holder = :identity AND taken = 1 AND NOT rest
        AND ends_us > now_us AND min_hold_us = 0
        AND ends_us + delay_us - granted_us <= :MAX_SHORT_SPAN_US
      RETURNING waiting, front, quiet_us INTO queue_length, front_ticket, next_expiry_us;
    IF queue_length = 0 THEN RETURN '1'; END IF;
    now_us := holdfast.now_1();
    IF next_expiry_us > now_us THEN
      -- Handoff: admit_1 and grant_2 in one statement. A short lease takes the general path,
      -- which wakes the next waiter in time for its expiry.
      WITH w AS (DELETE FROM holdfast.waiter p USING :STATE_TABLES
        WHERE p.ctid = (SELECT ctid FROM holdfast.waiter
            WHERE lock = :name AND ticket >= front_ticket ORDER BY ticket, joined LIMIT 1)
          AND :IS_VERIFIED AND st.fresh_until_us > now_us
          AND st.longest_us >= p.grant_ttl_us + p.delay_us AND p.min_hold_us = 0
          AND (p.grant_ttl_us >= :MAX_WAITER_RENEWAL_US OR queue_length = 1)
          AND (p.process = 0 OR NOT pg_try_advisory_xact_lock_shared(:ADVISORY_CLASS, p.process))
        RETURNING p.*)
      UPDATE holdfast.lock k SET fence = greatest(k.fence + 1, now_us, w.fence),
        waiting = waiting - 1, front = w.ticket,
        quiet_us = least(quiet_us, now_us + w.grant_ttl_us), holder = w.identity,
        ends_us = now_us + w.grant_ttl_us, granted_us = now_us, min_hold_us = w.min_hold_us,
        delay_us = w.delay_us, about = w.about
        FROM w WHERE k.name = :name
        RETURNING CASE WHEN w.process <> 0 THEN pg_notify(:CHANNEL_PREFIX || w.process,
          concat_ws(' ', w.identity, k.fence, w.grant_ttl_us, w.ends_us))::text END INTO notified;
      IF FOUND THEN RETURN '1'; END IF;
    END IF;
  END IF;
END;

-- The general path.
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint;
  l holdfast.lock;
  h holdfast.holder;
  w holdfast.waiter;
  head holdfast.waiter;
  free_us bigint;
  is_forced boolean := :force = '1';
  had_entry boolean := false;
  should_wake boolean := false;
  ends_pause boolean := is_forced AND :identity = '' AND :fence::bigint <= :PLACEHOLDER_FENCE;
  -- The identities of released entries that may have a row in long_lease.
  recorded text[];
BEGIN
  SELECT * INTO l FROM holdfast.lock WHERE name = :name FOR UPDATE;
  -- Verification is needed only if the release may grant the lock or end a pause.
  IF l.waiting > 0 OR l.fence = 0 THEN PERFORM 1 FROM :STATE_TABLES WHERE :IS_VERIFIED; END IF;
  IF NOT FOUND THEN
    PERFORM holdfast.verify_1();
    IF ends_pause THEN
      INSERT INTO holdfast.lock (name, kind, fence, used_us)
        VALUES (:name, :kind, 0, holdfast.now_1()) ON CONFLICT (name) DO NOTHING;
    END IF;
    SELECT * INTO l FROM holdfast.lock WHERE name = :name FOR UPDATE;
  END IF;
  IF NOT FOUND OR l.kind <> :kind THEN RETURN '0'; END IF;
  now_us := holdfast.now_1();
  IF now_us >= l.quiet_us THEN l := holdfast.sweep_1(l, now_us); END IF;
  IF :MAY_BE_PAUSED THEN
    -- The holder of a lost lease can still release it, which ends the pause that it causes.
    recorded := ARRAY(SELECT identity FROM holdfast.long_lease r
      WHERE lock = l.name AND (ends_pause OR identity = :identity) AND :IS_LOST);
    had_entry := ends_pause AND cardinality(recorded) > 0;
    -- Older clients lack endRecovery, so their forced release also exempts this lock from the
    -- server-wide pause.
    IF ends_pause AND :fence <> '0' AND l.fence = 0
      AND (holdfast.pause_1(l, 0, now_us)).remaining_us > 0 THEN
      had_entry := true;
      SELECT greatest(fence, 1) INTO l.fence FROM holdfast.state WHERE id = 1;
    END IF;
  END IF;
  IF l.taken > 0 THEN
    IF l.kind IN :EXCLUSIVE_KINDS THEN
      IF NOT l.rest AND l.holder = :identity THEN
        had_entry := true;
        free_us := holdfast.free_1(:identity, CASE WHEN is_forced THEN now_us
          ELSE l.granted_us + :min_hold_us::bigint END, now_us);
        IF free_us > now_us THEN
          l.rest := true;
          l.ends_us := free_us;
          l.quiet_us := least(l.quiet_us, free_us);
          should_wake := true;
        ELSE
          l.taken := 0;
        END IF;
      ELSIF l.rest AND is_forced
        AND (:identity = '' AND :fence IN ('0', l.fence::text)
          OR :identity <> '' AND l.holder = :identity) THEN
        had_entry := true;
        l.ends_us := holdfast.free_1(l.holder, now_us, now_us);
        l.quiet_us := least(l.quiet_us, l.ends_us);
        IF l.ends_us <= now_us THEN l.taken := 0; END IF;
      END IF;
      IF had_entry THEN recorded := recorded || l.holder; END IF;
    ELSE
      -- The empty identity matches every cooldown. Identities are hex, so they sort before '~'.
      FOR h IN DELETE FROM holdfast.holder
        WHERE lock = l.name AND identity >= :identity
          AND identity <= CASE :identity WHEN '' THEN '~' ELSE :identity END
          AND (is_forced OR NOT rest) AND (:identity <> '' OR rest AND :fence IN ('0', fence::text))
        RETURNING * LOOP
        had_entry := true;
        IF h.rest OR h.min_hold_us > 0
          OR h.ends_us + h.delay_us - h.granted_us > :MAX_SHORT_SPAN_US THEN
          recorded := recorded || h.identity;
        END IF;
        free_us := CASE
          WHEN NOT h.rest THEN holdfast.free_1(h.identity,
            CASE WHEN is_forced THEN now_us ELSE h.granted_us + :min_hold_us::bigint END, now_us)
          WHEN holdfast.guarded_1(h.identity) THEN now_us + :GUARD_POLL_US
          ELSE now_us END;
        IF free_us > now_us THEN
          l.joined := l.joined + 1;
          INSERT INTO holdfast.holder (lock, identity, joined, rest, permits, capacity, fence,
              ends_us, granted_us, min_hold_us, delay_us, about)
            VALUES (l.name, h.identity, l.joined, true, h.permits, h.capacity, h.fence, free_us,
              h.granted_us, 0, 0, h.about);
          l.quiet_us := least(l.quiet_us, free_us);
          should_wake := true;
        ELSE
          l.taken := l.taken - h.permits;
        END IF;
      END LOOP;
    END IF;
  END IF;
  IF recorded IS NOT NULL THEN
    DELETE FROM holdfast.long_lease WHERE lock = l.name AND identity = ANY (recorded)
      AND (is_forced OR granted_us + :min_hold_us::bigint <= now_us);
    IF :min_hold_us <> '0' THEN
      UPDATE holdfast.long_lease SET ends_us = 0
        WHERE lock = l.name AND identity = :identity AND ends_us > 0;
    END IF;
  END IF;
  IF l.waiting > 0 THEN
    IF is_forced OR NOT had_entry THEN
      SELECT * INTO head FROM holdfast.waiter WHERE lock = l.name AND ticket >= l.front
        ORDER BY ticket, joined LIMIT 1;
      DELETE FROM holdfast.waiter WHERE lock = l.name AND identity = :identity RETURNING * INTO w;
      IF FOUND THEN
        had_entry := true;
        l.waiting := l.waiting - 1;
        should_wake := head.identity = :identity;
      END IF;
    END IF;
    l := holdfast.admit_1(l, now_us, '', 0);
    IF should_wake AND l.waiting > 0 THEN
      -- The first waiter must reschedule its check: a cooldown began, or it has just become first.
      SELECT * INTO head FROM holdfast.waiter WHERE lock = l.name AND ticket >= l.front
        ORDER BY ticket, joined LIMIT 1;
      IF FOUND THEN PERFORM holdfast.tell_1(head); END IF;
    END IF;
  END IF;
  PERFORM holdfast.save_1(l, now_us);
  RETURN CASE WHEN had_entry THEN '1' ELSE '0' END;
END;
END $release$;

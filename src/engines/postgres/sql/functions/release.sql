-- Removes a holder or waiter and grants the freed permits. Replies 1 if the entry existed, else 0.

\set name args[1]
\set kind args[2]
\set identity args[3]
\set min_hold_us args[4]
\set force args[5]
\set fence args[6]
\ir ../includes/lock-row.sql
\set ENDS_PAUSE (:force = '1' AND :identity = '' AND :fence::bigint <= :PLACEHOLDER_FENCE)
-- Every waiter checks its status at least this often.
\set MAX_WAITER_RENEWAL_US 3400000
-- Whether the caller holds a lease that cannot have a row in long_lease.
\set IS_HOLDER kind = :kind AND holder = :identity AND taken = 1 AND NOT rest AND ends_us > now_us
\set IS_SHORT min_hold_us = 0 AND ends_us + delay_us - granted_us <= :MAX_SHORT_SPAN_US

CREATE OR REPLACE FUNCTION holdfast.release_1(call text) RETURNS text
LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $release$
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint := holdfast.now_1();
  -- The fast paths apply to an unguarded mutex or election.
  is_plain boolean := :min_hold_us = '0' AND :identity <> '' AND :kind IN :EXCLUSIVE_KINDS
    AND pg_try_advisory_xact_lock(hashtextextended(:identity, :ADVISORY_CLASS));
  locked record;
  notified text;
  l holdfast.lock;
  h holdfast.holder;
  w holdfast.waiter;
  head holdfast.waiter;
  free_us bigint;
  is_forced boolean;
  had_entry boolean;
  should_wake boolean;
  -- The identities of released entries that may have a row in long_lease.
  recorded text[];
BEGIN
  IF is_plain THEN
    -- Fast path: there is no waiter.
    UPDATE holdfast.lock SET taken = 0, used_us = now_us, quiet_us = :NEVER
      WHERE ctid = :ROW_ADDRESS AND waiting = 0 AND :IS_HOLDER AND :IS_SHORT;
    IF FOUND THEN RETURN '1'; END IF;
  END IF;
  SELECT ctid AS address, lock AS content, :IS_SHORT AND :IS_HOLDER AS is_short_holder INTO locked
    :FROM_LOCK AND :STATE_IS_VERIFIED :NEWEST FOR UPDATE;
  l := locked.content;
  now_us := holdfast.now_1();
  IF is_plain AND l.waiting > 0 AND l.quiet_us > now_us AND locked.is_short_holder THEN
    -- Fast path: admit_1 and grant_2 in one statement. A short lease takes the general path, which
    -- wakes the next waiter in time for its expiry.
    WITH successor AS (DELETE FROM holdfast.waiter p USING holdfast.state st
      WHERE p.ctid = (SELECT ctid FROM holdfast.waiter
          WHERE lock = :name AND ticket >= l.front ORDER BY ticket, joined LIMIT 1)
        AND st.id = 1 AND st.fresh_until_us > now_us
        AND st.longest_us >= p.grant_ttl_us + p.delay_us AND p.min_hold_us = 0
        AND (p.grant_ttl_us >= :MAX_WAITER_RENEWAL_US OR l.waiting = 1)
        AND (p.process = 0 OR NOT pg_try_advisory_xact_lock_shared(:ADVISORY_CLASS, p.process))
      RETURNING p.*)
    UPDATE holdfast.lock k SET fence = greatest(k.fence + 1, now_us, p.fence), used_us = now_us,
      waiting = waiting - 1, front = p.ticket,
      quiet_us = least(quiet_us, now_us + p.grant_ttl_us), holder = p.identity,
      ends_us = now_us + p.grant_ttl_us, granted_us = now_us, min_hold_us = p.min_hold_us,
      delay_us = p.delay_us, about = p.about
      FROM successor p WHERE k.ctid = locked.address
      RETURNING CASE WHEN p.process <> 0 THEN pg_notify(:CHANNEL_PREFIX || p.process,
        concat_ws(' ', p.identity, k.fence, p.grant_ttl_us, p.ends_us))::text END INTO notified;
    IF FOUND THEN RETURN '1'; END IF;
  ELSIF l.name IS NULL THEN
    PERFORM holdfast.verify_1();
    PERFORM holdfast.restore_rows_1(ARRAY[:name]);
    IF :ENDS_PAUSE THEN
      INSERT INTO holdfast.lock (name, kind, fence, used_us)
        VALUES (:name, :kind, 0, holdfast.now_1()) ON CONFLICT (name) DO NOTHING;
    END IF;
    SELECT * INTO l FROM holdfast.lock WHERE name = :name FOR UPDATE;
    now_us := holdfast.now_1();
  END IF;
  IF l.kind IS DISTINCT FROM :kind THEN RETURN '0'; END IF;

  -- The general path. Its variables are set here, because an initializer would slow the fast paths.
  is_forced := :force = '1';
  had_entry := false;
  should_wake := false;
  IF now_us >= l.quiet_us THEN l := holdfast.sweep_1(l, now_us); END IF;
  IF :MAY_BE_PAUSED THEN
    -- The holder of a lost lease can still release it, which ends the pause that it causes.
    recorded := ARRAY(SELECT identity FROM holdfast.long_lease r
      WHERE lock = l.name AND (:ENDS_PAUSE OR identity = :identity) AND :IS_LOST);
    had_entry := :ENDS_PAUSE AND cardinality(recorded) > 0;
    -- Early 0.1.0 builds lack endRecovery, so their forced release also exempts this lock from
    -- the server-wide pause.
    IF :ENDS_PAUSE AND :fence <> '0' AND l.fence = 0 AND NOT holdfast.prepared_1(l.name)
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
      IF FOUND THEN PERFORM :WAKE_WAITER(head); END IF;
    END IF;
  END IF;
  PERFORM holdfast.save_1(l, now_us);
  RETURN CASE WHEN had_entry THEN '1' ELSE '0' END;
END $release$;

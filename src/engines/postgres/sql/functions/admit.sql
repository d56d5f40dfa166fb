-- Grants permits in queue order, until a waiter does not fit. The caller's own entry ('' for none)
-- gets its full TTL and no notification.

\set RENEWALS_PER_TTL 3

CREATE OR REPLACE FUNCTION holdfast.admit_1(INOUT l holdfast.lock, t bigint, asking text,
  asking_ttl bigint)
LANGUAGE plpgsql AS $admit$
DECLARE
  now_us ALIAS FOR t;
  caller ALIAS FOR asking;
  caller_ttl_us ALIAS FOR asking_ttl;
  w holdfast.waiter;
  spare bigint;
  first_free_us bigint := :NEVER;
BEGIN
  WHILE l.waiting > 0 LOOP
    SELECT * INTO w FROM holdfast.waiter WHERE lock = l.name AND ticket >= l.front
      ORDER BY ticket, joined LIMIT 1;
    IF NOT FOUND THEN
      -- Rows were deleted by hand. Live waiters rejoin with their tickets.
      l.waiting := 0;
      EXIT;
    END IF;
    spare := w.capacity - l.taken - w.permits;
    IF spare < 0 OR :MAY_BE_PAUSED AND (holdfast.pause_1(l, spare, now_us)).remaining_us > 0 THEN
      -- Wake the first waiter if a lease granted here could expire before its next renewal.
      IF w.identity <> caller
        AND first_free_us - now_us < (w.ends_us - now_us) / :RENEWALS_PER_TTL THEN
        PERFORM :WAKE_WAITER(w);
      END IF;
      EXIT;
    END IF;
    DELETE FROM holdfast.waiter WHERE lock = l.name AND ticket = w.ticket AND joined = w.joined;
    l.waiting := l.waiting - 1;
    l.front := w.ticket;
    IF w.identity = caller THEN
      l := holdfast.grant_2(l, w, caller_ttl_us, now_us);
      PERFORM holdfast.cover_2(l, w.identity, caller_ttl_us + w.delay_us, w.min_hold_us);
      first_free_us := least(first_free_us,
        greatest(now_us + caller_ttl_us + w.delay_us, now_us + w.min_hold_us));
    -- A listener holds an advisory lock. If it is gone, drop the waiter: an unreceived grant would
    -- block the lock for a whole lease. A live waiter rejoins with its ticket.
    ELSIF w.process = 0 OR NOT pg_try_advisory_xact_lock_shared(:ADVISORY_CLASS, w.process) THEN
      l := holdfast.grant_2(l, w, w.grant_ttl_us, now_us);
      PERFORM holdfast.cover_2(l, w.identity, w.grant_ttl_us + w.delay_us, w.min_hold_us);
      first_free_us := least(first_free_us,
        greatest(now_us + w.grant_ttl_us + w.delay_us, now_us + w.min_hold_us));
      IF w.process <> 0 THEN
        PERFORM pg_notify(:CHANNEL_PREFIX || w.process,
          concat_ws(' ', w.identity, l.fence, w.grant_ttl_us, w.ends_us));
      END IF;
    END IF;
  END LOOP;
END $admit$;

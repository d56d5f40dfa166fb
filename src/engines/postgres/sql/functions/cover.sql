-- Records durably that leases of this duration are in use, before a grant that a crash would lose.
-- Also detects data loss, starts the recovery pause and triggers cleanup.
--
-- To avoid deadlocks, the caller must already have locked every lock row that it needs.

-- How long one write to meta covers new grants.
\set USAGE_WINDOW_US 30000000
\set MAX_REPLICA_LAG_US 60000000
\set FENCE_MARGIN 60000000

CREATE OR REPLACE FUNCTION holdfast.cover_1(a_name text, lives bigint) RETURNS holdfast.epoch
LANGUAGE plpgsql AS $cover$
DECLARE
  duration_us ALIAS FOR lives;
  now_us bigint := holdfast.now_1();
  m holdfast.meta;
  e holdfast.epoch;
BEGIN
  SELECT * INTO e FROM holdfast.epoch WHERE id = 1;
  IF e.fresh_until_us > now_us AND e.longest_us >= duration_us THEN RETURN e; END IF;
  IF e.used_until_us > now_us AND e.longest_us >= duration_us THEN
    -- Only cleanup is due. One call runs it, and the others do not wait.
    PERFORM 1 FROM holdfast.epoch WHERE id = 1 AND fresh_until_us <= now_us FOR UPDATE SKIP LOCKED;
    IF FOUND THEN PERFORM holdfast.forget_1(e, a_name, now_us); END IF;
    RETURN e;
  END IF;
  SELECT * INTO m FROM holdfast.meta WHERE id = 1 FOR UPDATE;
  IF NOT FOUND THEN
    -- The schema was copied without data, or the tables were truncated.
    INSERT INTO holdfast.meta (id, version) VALUES (1, 1) ON CONFLICT DO NOTHING;
    SELECT * INTO m FROM holdfast.meta WHERE id = 1 FOR UPDATE;
  END IF;
  now_us := holdfast.now_1();
  SELECT * INTO e FROM holdfast.epoch WHERE id = 1;
  IF e.id IS NULL THEN
    -- First use, or data loss. On a promoted replica, meta may be out of date.
    INSERT INTO holdfast.epoch (id, closed_until_us, fence, used_until_us, longest_us,
        fresh_until_us, patrolled)
      VALUES (1, CASE WHEN m.used_until_us = 0 THEN 0 ELSE greatest(m.older_until_us,
          least(now_us, m.used_until_us + :MAX_REPLICA_LAG_US) + m.longest_us) END,
        0, 0, 0, 0, '')
      RETURNING * INTO e;
    -- A second loss during the pause must not shorten it.
    m.older_until_us := greatest(m.older_until_us, e.closed_until_us);
    -- Fencing tokens follow the clock, or count up from the previous recovery's starting value. The
    -- margin covers both.
    IF m.used_until_us > 0 THEN
      m.fence := greatest(m.fence, m.used_until_us) + :FENCE_MARGIN;
      e.fence := m.fence;
    END IF;
  ELSIF e.used_until_us > now_us AND e.longest_us >= duration_us THEN
    RETURN e;
  END IF;
  IF m.used_until_us > now_us THEN
    m.longest_us := greatest(m.longest_us, duration_us);
  ELSE
    m.older_until_us := greatest(m.older_until_us, m.used_until_us + m.longest_us);
    m.used_until_us := now_us + :USAGE_WINDOW_US;
    m.longest_us := duration_us;
  END IF;
  PERFORM set_config('synchronous_commit', 'on', true)
    WHERE current_setting('synchronous_commit') = 'off';
  UPDATE holdfast.meta SET used_until_us = m.used_until_us, longest_us = m.longest_us,
    older_until_us = m.older_until_us, fence = m.fence WHERE id = 1;
  e.used_until_us := m.used_until_us;
  e.longest_us := m.longest_us;
  UPDATE holdfast.epoch SET fence = e.fence, used_until_us = e.used_until_us,
    longest_us = e.longest_us WHERE id = 1;
  PERFORM holdfast.forget_1(e, a_name, now_us);
  RETURN e;
END $cover$;

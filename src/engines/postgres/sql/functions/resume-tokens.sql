-- After data loss: the new value of meta.fence, and the token above which grants resume.
--
-- Tokens follow the clock, which every replica and backup shares, so a recovery must not move them
-- ahead of it. If the mark in meta is already ahead, tokens count up from a slow clock instead,
-- which starts at the mark and which the real clock overtakes. It depends only on the mark and the
-- time, so it gives a later recovery a larger token even on a copy that missed this one.

-- The slow clock starts this long before the mark.
\set HORIZON_US 900000000
-- It advances by 100,000 a second, faster than one lock can be granted.
\set SLOWDOWN 10
-- Covers the grants before it started.
\set MARGIN 60000000
\set SLOW_CLOCK mark + :MARGIN + greatest(0, now_us - (mark - :HORIZON_US)) / :SLOWDOWN

CREATE OR REPLACE FUNCTION holdfast.resume_tokens_1(m holdfast.meta, state_fence bigint,
  OUT mark bigint, OUT floor_fence bigint)
LANGUAGE plpgsql AS $resume_tokens$
DECLARE
  now_us bigint := holdfast.now_1();
BEGIN
  mark := m.fence;
  -- The state row knows of later tokens than meta.
  IF state_fence > :SLOW_CLOCK THEN mark := state_fence; END IF;
  -- The last usage window opened in the future, so the clock was set back.
  IF m.used_until_us - :USAGE_WINDOW_US > now_us THEN
    mark := greatest(mark, m.used_until_us);
  END IF;
  floor_fence := :SLOW_CLOCK;
  -- Until the slow clock starts, only the mark can tell one recovery from the next.
  IF now_us < mark - :HORIZON_US THEN mark := floor_fence; END IF;
END $resume_tokens$;

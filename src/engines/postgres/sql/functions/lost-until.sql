-- After data loss: the time by which every lost short lease has expired. It counts from the last
-- moment at which one can have been granted, which is now unless the server can prove otherwise.
CREATE OR REPLACE FUNCTION holdfast.lost_until_1(m holdfast.meta, here holdfast.origin)
RETURNS bigint
LANGUAGE plpgsql AS $lost_until$
DECLARE
  now_us bigint := holdfast.now_1();
  last_grant_us bigint := now_us;
  span_us bigint := coalesce(nullif(m.longest_us, 0), :DEFAULT_SPAN_US);
  o holdfast.origin;
BEGIN
  IF m.used_until_us = 0 THEN RETURN 0; END IF;
  SELECT * INTO o FROM holdfast.origin
    WHERE id = here.id AND meta_xmin = (SELECT xmin FROM holdfast.meta WHERE id = 1);
  IF span_us > :MAX_SHORT_SPAN_US THEN
    -- Schema version 1 or 2 granted long leases without recording their names.
    last_grant_us := least(now_us, m.used_until_us + :MAX_SHORT_SPAN_US);
  ELSIF o.id IS NULL THEN
    -- A logical copy. A publisher can keep granting until its usage window ends.
    IF EXISTS (SELECT 1 FROM pg_subscription_rel WHERE srrelid = to_regclass('holdfast.meta')) THEN
      last_grant_us := least(greatest(now_us, m.used_until_us),
        now_us + :MAX_SHORT_SPAN_US - span_us);
    END IF;
  ELSIF o.started = here.started OR current_setting('neon.timeline_id', true) <> '' THEN
    -- meta is current: a backend crashed, a table was emptied, or Neon resumed the same branch.
    last_grant_us := least(now_us, m.used_until_us);
    span_us := m.longest_us;
  ELSIF o.timeline <> here.timeline THEN
    last_grant_us := least(now_us, holdfast.promoted_1(here.timeline));
  ELSIF (o.address, o.port) = (here.address, here.port) AND here.started > o.written THEN
    -- A crash looks the same as a snapshot restored in place, so an old meta proves no idle time.
    last_grant_us := least(now_us, extract(epoch FROM here.started) * 1000000);
    span_us := m.longest_us;
  END IF;
  RETURN greatest(m.older_until_us, last_grant_us + span_us);
END $lost_until$;

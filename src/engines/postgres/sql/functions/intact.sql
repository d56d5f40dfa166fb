-- Whether the unlogged tables are complete and belong to this database, as after a clean restart.
-- It writes nothing, so guard_1 can call it in the application's transaction.
CREATE OR REPLACE FUNCTION holdfast.intact_1(here holdfast.origin) RETURNS boolean
LANGUAGE plpgsql AS $intact$
BEGIN
  RETURN EXISTS (SELECT 1 FROM holdfast.state s, holdfast.meta m, holdfast.origin o, holdfast.lock l
      WHERE s.id = 1 AND m.id = 1 AND o.id = here.id AND l.name = ''
        AND s.origin = here.id AND s.meta_xmin = m.xmin
        AND o.timeline = here.timeline AND o.port = here.port
        AND (here.started = o.started OR here.started > o.written))
    -- The tables were last used by schema version 1 or 2.
    OR EXISTS (SELECT 1 FROM holdfast.epoch e JOIN holdfast.meta m
      USING (id, used_until_us, longest_us) WHERE id = 1);
END $intact$;

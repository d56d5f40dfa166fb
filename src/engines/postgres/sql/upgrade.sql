-- Runs after the functions are replaced in an existing schema.

DROP FUNCTION IF EXISTS holdfast.cover_1(text, bigint);
DROP FUNCTION IF EXISTS holdfast.forget_1(holdfast.epoch, text, bigint);
DROP FUNCTION IF EXISTS holdfast.grant_1(holdfast.lock, holdfast.waiter, bigint, bigint);
DROP FUNCTION IF EXISTS holdfast.pause_all_1(bigint);
DROP FUNCTION IF EXISTS holdfast.rebuild_1();

-- GRANT ... ON ALL TABLES covers only the objects that existed then. New tables get the owner and
-- privileges of holdfast.lock, and new functions those of acquire_1. Existing ones keep theirs.
DECLARE
  target record;
  privilege record;
BEGIN
  FOR target IN
    SELECT 'TABLE ' || c.oid::regclass AS name, model.relowner AS owner,
        c.relowner <> model.relowner AS has_other_owner,
        coalesce(model.relacl, acldefault('r', model.relowner)) AS acl,
        c.relname = 'record' AS has_results
      FROM pg_class c JOIN pg_class model USING (relnamespace)
      WHERE model.oid = to_regclass('holdfast.lock')
        AND c.relname IN ('state', 'origin', 'long_lease', 'record')
        AND c.oid <> ALL (old_tables)
    UNION ALL SELECT 'FUNCTION ' || p.oid::regprocedure, model.proowner,
        p.proowner <> model.proowner, coalesce(model.proacl, acldefault('f', model.proowner)), false
      FROM pg_proc p JOIN pg_proc model USING (pronamespace)
      WHERE model.oid = to_regprocedure('holdfast.acquire_1(text)')
        AND p.oid <> ALL (old_functions)
  LOOP
    FOR privilege IN SELECT * FROM aclexplode(target.acl) LOOP
      -- Every client reads the queues. A role that cannot, such as a dashboard's, needs no results.
      CONTINUE WHEN target.has_results
        AND NOT has_table_privilege(privilege.grantee, 'holdfast.waiter', 'SELECT');
      EXECUTE concat_ws(' ', 'GRANT', privilege.privilege_type, 'ON', target.name, 'TO',
        CASE privilege.grantee WHEN 0 THEN 'PUBLIC' ELSE privilege.grantee::regrole::text END,
        CASE WHEN privilege.is_grantable THEN 'WITH GRANT OPTION' END);
    END LOOP;
    IF target.has_other_owner AND has_schema_privilege(target.owner, 'holdfast', 'CREATE') THEN
      EXECUTE concat_ws(' ', 'ALTER', target.name, 'OWNER TO', target.owner::regrole);
    END IF;
  END LOOP;
END;

-- Describes this server and database. A managed service may refuse some of the functions; the
-- remaining fields then have to do.
CREATE OR REPLACE FUNCTION holdfast.origin_1() RETURNS holdfast.origin
LANGUAGE plpgsql AS $origin$
DECLARE
  o holdfast.origin;
BEGIN
  BEGIN
    o.id := (pg_control_system()).system_identifier;
  EXCEPTION WHEN OTHERS THEN
  END;
  BEGIN
    o.timeline := ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::int;
  EXCEPTION WHEN OTHERS THEN
    o.timeline := 0;
  END;
  BEGIN
    o.files_changed := (pg_stat_file('PG_VERSION')).change;
  EXCEPTION WHEN OTHERS THEN
  END;
  o.id := concat_ws('/', o.id, current_setting('neon.timeline_id', true),
    (SELECT oid FROM pg_database WHERE datname = current_database()),
    to_regclass('holdfast.meta')::oid);
  o.written := clock_timestamp();
  o.started := pg_postmaster_start_time();
  o.port := current_setting('port');
  o.address := coalesce(host(inet_server_addr()), '');
  RETURN o;
END $origin$;

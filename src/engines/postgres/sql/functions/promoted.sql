-- A time no earlier than this streaming replica's promotion, or NULL if unknown. It is also NULL
-- after point-in-time recovery, whose source may have kept running.
CREATE OR REPLACE FUNCTION holdfast.promoted_1(timeline int) RETURNS bigint
LANGUAGE plpgsql AS $promoted$
BEGIN
  IF pg_last_wal_receive_lsn() IS NULL THEN RETURN NULL; END IF;
  RETURN extract(epoch FROM least(
    -- The WAL writer starts when recovery ends. Seeing it requires pg_read_all_stats.
    (SELECT max(backend_start) FROM pg_stat_activity WHERE backend_type = 'walwriter'),
    -- Promotion requests a checkpoint, whose time is rounded down to seconds.
    (SELECT checkpoint_time + interval '1 second' FROM pg_control_checkpoint()
      WHERE timeline_id = timeline))) * 1000000;
EXCEPTION WHEN insufficient_privilege OR feature_not_supported THEN
  RETURN NULL;
END $promoted$;

-- Runs acquires and releases in order, in one transaction. Replies with the reply of each call, or
-- with '' for a call that did not run and must be sent again. The calls that ran on a lock always
-- precede those that did not, so the client can keep their order.
--
-- The first entry is the mode. In the mode 'skip', calls on a row that another transaction has
-- locked do not run, so batches neither wait for each other nor deadlock. In the mode 'wait', all
-- calls are for the same lock.

\ir ../includes/batch-entry.sql
\set name wanted_name
\ir ../includes/lock-row.sql

CREATE OR REPLACE FUNCTION holdfast.batch_1(call text) RETURNS text
LANGUAGE plpgsql
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $batch$
DECLARE
  entries text[] := string_to_array(call, :ENTRY_SEPARATOR);
  may_wait boolean := entries[1] = 'wait';
  entry text;
  wanted text[];
  names text[];
  reply text;
  replies text[];
  is_late boolean := false;
BEGIN
  entries := entries[2:];
  IF holdfast.recover_1('') = 'again' THEN
    RETURN repeat(:ENTRY_SEPARATOR, cardinality(entries) - 1);
  END IF;
  IF NOT may_wait THEN
    FOREACH entry IN ARRAY entries LOOP
      wanted := wanted || :ENTRY_NAME;
    END LOOP;
    names := ARRAY(SELECT k.name FROM unnest(wanted) wanted_name,
      LATERAL (SELECT name :FROM_LOCK :NEWEST FOR UPDATE SKIP LOCKED) k);
    IF NOT wanted <@ names THEN
      names := names || holdfast.create_rows_1(entries);
    END IF;
  END IF;
  FOREACH entry IN ARRAY entries LOOP
    IF NOT (may_wait OR :ENTRY_NAME = ANY (names)) THEN
      reply := '';
    ELSIF :ENTRY_IS_ACQUIRE THEN
      LOOP
        reply := holdfast.acquire_1(:ENTRY_REQUEST);
        EXIT WHEN reply <> 'again';
      END LOOP;
      -- The acquires share their deadline, so the remaining ones are late too.
      is_late := starts_with(reply, 'late');
    ELSE
      reply := CASE WHEN is_late THEN '' ELSE holdfast.release_1(:ENTRY_REQUEST) END;
    END IF;
    replies := replies || reply;
  END LOOP;
  RETURN array_to_string(replies, :ENTRY_SEPARATOR);
END $batch$;

-- The read-only poll for waiters without a listener. Replies for each with "held <fencing token>
-- <remaining TTL>", "look" (renew to get the status) or '' (no change).

\set name args[i]
\set identity args[i + 1]
\set FIELDS_PER_ENTRY 2

CREATE OR REPLACE FUNCTION :POLL(call text) RETURNS text
LANGUAGE plpgsql STABLE
SET plan_cache_mode = force_generic_plan SET enable_seqscan = off SET jit = off AS $poll$
DECLARE
  args text[] := string_to_array(call, :FIELD_SEPARATOR);
  now_us bigint := holdfast.now_1();
  replies text[];
  should_check boolean;
  l holdfast.lock;
  h holdfast.holder;
BEGIN
  -- A grant in a copy of the database is not valid. The renewal will start the recovery.
  IF NOT :STATE_IS_VERIFIED THEN
    RETURN rtrim(repeat('look,', array_length(args, 1) / :FIELDS_PER_ENTRY), ',');
  END IF;
  FOR i IN 1 .. array_length(args, 1) BY :FIELDS_PER_ENTRY LOOP
    SELECT told INTO should_check FROM holdfast.waiter WHERE lock = :name AND identity = :identity;
    IF FOUND THEN
      replies := replies || CASE WHEN should_check THEN 'look' ELSE '' END;
      CONTINUE;
    END IF;
    SELECT * INTO l FROM holdfast.lock WHERE name = :name AND holder = :identity AND taken = 1
      AND NOT rest AND kind IN :EXCLUSIVE_KINDS;
    IF FOUND THEN
      replies := replies || concat_ws(' ', 'held', l.fence, l.ends_us - now_us);
      CONTINUE;
    END IF;
    SELECT * INTO h FROM holdfast.holder WHERE lock = :name AND identity = :identity AND NOT rest;
    replies := replies ||
      CASE WHEN FOUND THEN concat_ws(' ', 'held', h.fence, h.ends_us - now_us) ELSE 'look' END;
  END LOOP;
  RETURN array_to_string(replies, ',');
END $poll$;

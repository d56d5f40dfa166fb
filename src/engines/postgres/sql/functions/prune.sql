-- One step of a background pass over all locks. The request and the reply are a cursor: '>' and the
-- last name scanned. A bare '>' starts or ends the pass.

\set MIN_PASS_INTERVAL_US 60000000

CREATE OR REPLACE FUNCTION holdfast.prune_1(call text) RETURNS text
LANGUAGE plpgsql AS $prune$
DECLARE
  now_us bigint := holdfast.now_1();
BEGIN
  PERFORM 1 FROM holdfast.state WHERE id = 1 FOR UPDATE;
  -- Unverified tables are evidence for a recovery.
  PERFORM 1 FROM :STATE_TABLES WHERE :IS_VERIFIED;
  IF FOUND AND call = '>' THEN
    -- One pass serves all processes. The marker row stores when the last one started.
    UPDATE holdfast.lock SET granted_us = now_us
      WHERE name = '' AND abs(now_us - granted_us) >= :MIN_PASS_INTERVAL_US;
  END IF;
  IF NOT FOUND THEN RETURN '>'; END IF;
  RETURN '>' || holdfast.prune_page_1(substr(call, 2), '', now_us);
END $prune$;

-- Writes back a lock row that was modified in memory. The caller has locked it.

\set name l.name
\ir ../includes/lock-row.sql

CREATE OR REPLACE FUNCTION holdfast.save_1(l holdfast.lock, t bigint) RETURNS void
LANGUAGE plpgsql AS $save$
DECLARE
  now_us ALIAS FOR t;
BEGIN
  UPDATE holdfast.lock SET kind = l.kind, fence = l.fence, ticket = l.ticket, joined = l.joined,
    taken = l.taken, waiting = l.waiting, front = l.front, quiet_us = l.quiet_us, used_us = now_us,
    holder = l.holder, rest = l.rest, ends_us = l.ends_us, granted_us = l.granted_us,
    min_hold_us = l.min_hold_us, delay_us = l.delay_us, about = l.about
    WHERE ctid = :ROW_ADDRESS;
END $save$;

-- The fields of an acquire request, all of type text. See encodeAcquire in protocol.ts.
\set name args[1]
\set kind args[2]
\set capacity args[3]
\set permits args[4]
\set identity args[5]
\set ttl_us args[6]
\set wait_ttl_us args[7]
\set grant_ttl_us args[8]
\set min_hold_us args[9]
\set lock_delay_us args[10]
\set about args[11]
\set min_fence args[12]
-- '1' to join the queue if the lock is not free.
\set wait args[13]
-- The ticket of a lost entry to restore, or ''.
\set ticket args[14]
\set listener_pid args[15]
-- The server time at which the client stops waiting for the reply.
\set not_after_us args[16]

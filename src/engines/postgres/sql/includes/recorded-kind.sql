-- The kind of the latest live record of the lock `:name`, or NULL. OFFSET keeps the planner from
-- using the index of expiry times, which spans all names.
\set RECORDS (SELECT * FROM holdfast.long_lease WHERE lock = :name OFFSET 0) r
\set IS_LIVE greatest(r.ends_us, r.hold_until_us) > now_us
\set RECORDED_KIND (SELECT r.kind FROM :RECORDS WHERE :IS_LIVE ORDER BY r.granted_us DESC LIMIT 1)

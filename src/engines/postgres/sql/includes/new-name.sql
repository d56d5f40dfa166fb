-- What can remain of the lock `:name` when it has no row.
\set IS_RECORDED EXISTS (SELECT 1 FROM holdfast.long_lease WHERE lock = :name)
\set HAS_HOLDERS EXISTS (SELECT 1 FROM holdfast.holder WHERE lock = :name)
\set HAS_WAITERS EXISTS (SELECT 1 FROM holdfast.waiter WHERE lock = :name)
\set HAS_ENTRIES (:IS_RECORDED OR :HAS_HOLDERS OR :HAS_WAITERS)
\set IS_PREPARED (:CAN_PREPARE AND holdfast.prepared_1(:name))
-- Whether there is nothing to recover. Without the marker, the table was emptied.
\set HAS_MARKER EXISTS (SELECT 1 FROM holdfast.lock WHERE name = '')
\set HAS_NO_PAST :HAS_MARKER AND NOT :HAS_ENTRIES AND NOT :IS_PREPARED

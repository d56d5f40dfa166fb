-- Finds the row of the lock `:name`. An old snapshot anywhere in the database keeps every version
-- of a busy row in the index, and `name = ...` visits them all. A backward scan that stops at the
-- first match starts with the newest.
\set FROM_LOCK FROM holdfast.lock WHERE name BETWEEN :name AND :name
\set NEWEST ORDER BY name DESC LIMIT 1
-- An UPDATE by this address misses a row that another transaction has just changed.
\set ROW_ADDRESS (SELECT ctid :FROM_LOCK :NEWEST)

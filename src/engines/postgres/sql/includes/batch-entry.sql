-- An `entry` of a batch is the request of acquire_1 or release_1, after 'a' or 'r'. See encodeBatch
-- in protocol.ts.
\set ENTRY_IS_ACQUIRE starts_with(entry, 'a')
\set ENTRY_REQUEST substr(entry, 2)
\set ENTRY_NAME substr(split_part(entry, :FIELD_SEPARATOR, 1), 2)

-- Available in every SQL file. docs/internals/postgres.md explains the syntax and conventions.

-- Namespace of Holdfast's advisory locks: "HOLD" in ASCII.
\set ADVISORY_CLASS 1213156420
-- A time that is never reached: Number.MAX_SAFE_INTEGER.
\set NEVER 9007199254740991
-- Kinds with a single holder, which is stored in the lock's own row.
\set EXCLUSIVE_KINDS ('mutex', 'election')
-- How often to check whether a guarded transaction has ended.
\set GUARD_POLL_US 50000

-- The wire format. These values must match protocol.ts.
\set FIELD_SEPARATOR E'\001;'
\set ENTRY_SEPARATOR E'\001,'
\set CHANNEL_PREFIX 'holdfast_'
\set LEASE_LOST_STATE 'HF001'

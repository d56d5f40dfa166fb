-- The tables of schema version 3. They are separate tables because adding a column to an existing
-- one would block every lock until the migration commits.

-- One row, which ties the unlogged tables to this database and to the current version of meta.
CREATE UNLOGGED TABLE IF NOT EXISTS holdfast.state (
  id int PRIMARY KEY CHECK (id = 1),
  -- The transaction that last wrote meta. Any logical copy of that row has a different one.
  meta_xmin xid NOT NULL,
  -- The server's start time, when this row was verified.
  started timestamptz NOT NULL,
  -- Until this time, neither a new usage window nor a cleanup is due.
  fresh_until_us bigint NOT NULL,
  -- This column and the next are copies from meta.
  longest_us bigint NOT NULL,
  used_until_us bigint NOT NULL,
  -- The fencing token from which new locks start. Data loss and pruning raise it.
  fence bigint NOT NULL,
  -- End of the server-wide recovery pause.
  paused_until_us bigint NOT NULL,
  -- This table's file, whose path contains the OID of the database.
  path text COLLATE "C" NOT NULL,
  origin text COLLATE "C" NOT NULL,
  -- The last name that cleanup, or an unfinished recovery, has scanned.
  patrolled text COLLATE "C" NOT NULL
) WITH (fillfactor = 10);

-- The server that last wrote meta. After data loss, it distinguishes a restart from a promotion or
-- a copy. Each database has its own row, so logical replication causes no conflict.
CREATE TABLE IF NOT EXISTS holdfast.origin (
  -- Identifies the cluster, the database and this installation of the schema.
  id text COLLATE "C" PRIMARY KEY,
  meta_xmin xid NOT NULL,
  written timestamptz NOT NULL,
  started timestamptz NOT NULL,
  timeline int NOT NULL,
  port text NOT NULL,
  address text NOT NULL,
  -- The inode change time of PG_VERSION, which no file copy preserves. NULL without the privilege.
  files_changed timestamptz
);

-- Leases and minimum holds that the server-wide pause does not cover.
CREATE TABLE IF NOT EXISTS holdfast.long_lease (
  lock text COLLATE "C" NOT NULL,
  identity text COLLATE "C" NOT NULL,
  kind text COLLATE "C" NOT NULL,
  permits bigint NOT NULL,
  capacity bigint NOT NULL,
  fence bigint NOT NULL,
  granted_us bigint NOT NULL,
  -- End of the lease and its lock delay, or 0 if the lease is short or was released.
  ends_us bigint NOT NULL,
  hold_until_us bigint NOT NULL,
  about text NOT NULL,
  PRIMARY KEY (lock, identity)
);
-- CREATE INDEX IF NOT EXISTS would lock the table even if the index exists.
IF to_regclass('holdfast.long_lease_expiry') IS NULL THEN
  CREATE INDEX long_lease_expiry ON holdfast.long_lease (greatest(ends_us, hold_until_us));
END IF;

\ir record-table.sql

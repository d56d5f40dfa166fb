-- Results of `once` and job history. The table is logged: it survives a crash and is replicated.
CREATE TABLE IF NOT EXISTS holdfast.record (
  kind text COLLATE "C" NOT NULL,
  name text COLLATE "C" NOT NULL,
  -- The lease that wrote the value, and the number of that write.
  identity text COLLATE "C" NOT NULL,
  sequence bigint NOT NULL,
  expires_us bigint NOT NULL,
  value text NOT NULL,
  PRIMARY KEY (kind, name)
);
-- CREATE INDEX IF NOT EXISTS would lock the table even if the index exists.
IF to_regclass('holdfast.record_expiry') IS NULL THEN
  CREATE INDEX record_expiry ON holdfast.record (expires_us);
END IF;

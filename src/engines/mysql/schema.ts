/** The stored format. A process refuses any other, and procedures carry it in their names. */
export const VERSION = 1

export const MAX_NAME_BYTES = 2048

/** Locks per call of the prune procedure, which holds their rows until it commits. */
const PRUNE_BATCH = 200

/** Unlike NOW(), this does not depend on the session's time zone. */
export const NOW_US = "TIMESTAMPDIFF(MICROSECOND, '1970-01-01', UTC_TIMESTAMP(6))"

/**
 * A UUID ends with a random number that the server draws when it starts, and its address.
 * MariaDB corrupts the result of the equivalent CONCAT_WS in a utf8mb3 session.
 */
export const SERVER =
  "CAST(CONCAT(@@server_id, ' ', @@hostname, ' ', @@port, ' ', RIGHT(UUID(), 17)) AS BINARY)"

/** The second in which the server started, plus one for every 2^24 calls of UUID_SHORT(). */
const STARTED = '(UUID_SHORT() >> 24 & 0xFFFFFFFF)'

/**
 * Whether the meta row `m` describes this run of this server. A later run starts after `seen`, so
 * a smaller increase of STARTED comes from the counter.
 */
export const IS_SAME_RUN: string = `COALESCE(m.server = ${SERVER}
    AND ${STARTED} BETWEEN m.started AND GREATEST(m.started, m.seen - 1), FALSE)`

/** Checked explicitly, because the server lets privileged users write to a replica. */
export const IS_READ_ONLY = `(CONCAT(@@read_only) NOT IN ('0', 'OFF')
    OR CONCAT(@@innodb_read_only) NOT IN ('0', 'OFF'))`

/** The error numbers that the procedures raise. */
export const UNKNOWN_VERSION = 45001
export const LOG_TOO_LONG = 45002
export const READ_ONLY = 1290

const NAME = `VARBINARY(${MAX_NAME_BYTES})`
const TABLE_OPTIONS = 'ENGINE = InnoDB ROW_FORMAT = DYNAMIC'

// Times are seconds since the Unix epoch, unless their name ends in `_us`.
const TABLES = [
  `CREATE TABLE IF NOT EXISTS holdfast_meta (
  id INT NOT NULL PRIMARY KEY,
  version INT NOT NULL,
  server VARBINARY(512) NOT NULL,
  started BIGINT NOT NULL,
  seen BIGINT NOT NULL,
  recovering_us BIGINT
) ${TABLE_OPTIONS}`,
  `CREATE TABLE IF NOT EXISTS holdfast_lock (
  name ${NAME} NOT NULL PRIMARY KEY,
  keep_until BIGINT NOT NULL,
  lock_until BIGINT NOT NULL,
  result_until BIGINT NOT NULL,
  job_until BIGINT NOT NULL,
  entries LONGBLOB NOT NULL,
  KEY keep_until (keep_until),
  KEY lock_until (lock_until),
  KEY job_until (job_until)
) ${TABLE_OPTIONS}`,
  // A separate table, so that an append does not copy a large snapshot into the binary log.
  `CREATE TABLE IF NOT EXISTS holdfast_snapshot (
  name ${NAME} NOT NULL PRIMARY KEY,
  state LONGBLOB NOT NULL
) ${TABLE_OPTIONS}`,
  `CREATE TABLE IF NOT EXISTS holdfast_guard (
  name ${NAME} NOT NULL,
  id BINARY(16) NOT NULL,
  holder BLOB NOT NULL,
  PRIMARY KEY (name, id)
) ${TABLE_OPTIONS}`,
]

/** Records this run of the server, unless the row exists. */
const INSERT_META = `INSERT INTO holdfast_meta (id, version, server, started, seen)
  VALUES (1, ${VERSION}, ${SERVER},
    ${STARTED}, UNIX_TIMESTAMP())
  ON DUPLICATE KEY UPDATE id = id`

/** A row that matches no server, so that the next append starts a recovery pause. */
const INSERT_UNKNOWN = `INSERT INTO holdfast_meta (id, version, server, started, seen)
  VALUES (1, ${VERSION}, X'', 0, 0) ON DUPLICATE KEY UPDATE`

/**
 * READ UNCOMMITTED reveals open guards and takes no gap locks. A lock's other data is changed only
 * under its row lock, so a procedure that holds the row reads committed values.
 */
const BEGIN = `DECLARE EXIT HANDLER FOR SQLEXCEPTION BEGIN
    ROLLBACK AND NO CHAIN NO RELEASE;
    RESIGNAL;
  END;
  IF ${IS_READ_ONLY} THEN
    SIGNAL SQLSTATE 'HY000' SET MYSQL_ERRNO = ${READ_ONLY}, MESSAGE_TEXT = 'Read-only server';
  END IF;
  SET TRANSACTION ISOLATION LEVEL READ UNCOMMITTED;
  START TRANSACTION;`

function until(ms: string): string {
  return `IF(${ms} > 0, (v_now DIV 1000 + ${ms}) DIV 1000 + 2, 0)`
}

/** The parameters and body of each procedure. None sends a result before it has committed. */
const PROCEDURES = {
  // The caller holds the lock's row. A guard's row is locked until its transaction ends.
  guards: [
    `p_name ${NAME}, OUT p_open LONGBLOB`,
    `DECLARE v_id BINARY(16);
  DECLARE v_holder BLOB;
  DECLARE v_ended, v_done INT DEFAULT 0;
  DECLARE guards CURSOR FOR SELECT id, holder FROM holdfast_guard WHERE name = p_name;
  DECLARE CONTINUE HANDLER FOR NOT FOUND SET v_done = 1;
  SET p_open = NULL;
  OPEN guards;
  FETCH guards INTO v_id, v_holder;
  WHILE v_done = 0 DO
    SELECT COUNT(*) INTO v_ended FROM holdfast_guard WHERE name = p_name AND id = v_id
      FOR UPDATE SKIP LOCKED;
    IF v_ended THEN
      DELETE FROM holdfast_guard WHERE name = p_name AND id = v_id;
    ELSE
      SET p_open = CONCAT_WS(',', p_open, HEX(v_holder));
    END IF;
    FETCH guards INTO v_id, v_holder;
  END WHILE;`,
  ],
  append: [
    `p_name ${NAME}, p_request LONGBLOB,
  p_keep BIGINT, p_lock BIGINT, p_result BIGINT, p_job BIGINT`,
    `DECLARE v_now, v_since, v_seen BIGINT;
  DECLARE v_version, v_same, v_guarded INT;
  DECLARE v_entries, v_state, v_open LONGBLOB;
  ${BEGIN}
  INSERT INTO holdfast_lock (name, keep_until, lock_until, result_until, job_until, entries)
    VALUES (p_name, 0, 0, 0, 0, X'') ON DUPLICATE KEY UPDATE job_until = job_until;
  SELECT ${NOW_US}, l.entries, s.state,
    m.version, m.seen, m.recovering_us, ${IS_SAME_RUN},
    EXISTS (SELECT 1 FROM holdfast_guard WHERE name = p_name)
    INTO v_now, v_entries, v_state, v_version, v_seen, v_since, v_same, v_guarded
    FROM holdfast_lock l LEFT JOIN holdfast_snapshot s ON s.name = p_name
    LEFT JOIN holdfast_meta m ON m.id = 1 WHERE l.name = p_name;
  IF v_version <> ${VERSION} THEN
    SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = ${UNKNOWN_VERSION};
  END IF;
  IF v_same = 0 OR v_now DIV 1000000 > v_seen + 60 THEN
    ${INSERT_UNKNOWN} id = id;
    SELECT ${IS_SAME_RUN}, m.recovering_us
      INTO v_same, v_since FROM holdfast_meta m WHERE id = 1 FOR UPDATE;
    SET v_now = ${NOW_US};
    SET v_since = IF(v_same, v_since, v_now);
    UPDATE holdfast_meta SET started = ${STARTED}, seen = v_now DIV 1000000,
      server = ${SERVER},
      recovering_us = v_since WHERE id = 1;
  END IF;
  IF v_guarded THEN CALL ${procedure('guards')}(p_name, v_open); END IF;
  SET v_entries = CONCAT(v_entries, v_now, X'09', COALESCE(v_since, 0), X'09',
    COALESCE(v_open, X''), X'09', p_request, X'0A');
  IF v_entries IS NULL THEN
    SIGNAL SQLSTATE '45000' SET MYSQL_ERRNO = ${LOG_TOO_LONG};
  END IF;
  UPDATE holdfast_lock SET entries = v_entries,
    keep_until = GREATEST(keep_until, ${until('p_keep')}),
    lock_until = GREATEST(lock_until, ${until('p_lock')}),
    result_until = GREATEST(result_until, ${until('p_result')}),
    job_until = GREATEST(job_until, ${until('p_job')})
    WHERE name = p_name;
  COMMIT AND NO CHAIN NO RELEASE;
  SELECT v_entries AS entries, v_state AS state;`,
  ],
  // Removes `p_length` bytes, if the last entry among them starts at `p_offset` with `p_head`.
  compact: [
    `p_name ${NAME}, p_offset BIGINT, p_head LONGBLOB, p_length BIGINT, p_state LONGBLOB`,
    `${BEGIN}
  UPDATE holdfast_lock SET entries = SUBSTRING(entries, p_length + 1)
    WHERE name = p_name AND SUBSTRING(entries, p_offset + 1, LENGTH(p_head)) = p_head;
  IF ROW_COUNT() > 0 THEN
    INSERT INTO holdfast_snapshot (name, state) VALUES (p_name, p_state)
      ON DUPLICATE KEY UPDATE state = p_state;
  END IF;
  COMMIT AND NO CHAIN NO RELEASE;`,
  ],
  prune: [
    '',
    `DECLARE v_now BIGINT DEFAULT UNIX_TIMESTAMP();
  DECLARE v_name ${NAME};
  DECLARE v_open LONGBLOB;
  DECLARE v_expired, v_found, v_deleted, v_done INT DEFAULT 0;
  DECLARE expired CURSOR FOR
    SELECT name FROM holdfast_lock WHERE keep_until < v_now LIMIT ${PRUNE_BATCH};
  DECLARE CONTINUE HANDLER FOR NOT FOUND SET v_done = 1;
  ${BEGIN}
  OPEN expired;
  FETCH expired INTO v_name;
  WHILE v_done = 0 DO
    SET v_found = v_found + 1;
    SELECT COUNT(*) INTO v_expired FROM holdfast_lock FORCE INDEX (PRIMARY)
      WHERE name = v_name AND keep_until < v_now FOR UPDATE SKIP LOCKED;
    IF v_expired THEN
      CALL ${procedure('guards')}(v_name, v_open);
      IF v_open IS NULL THEN
        DELETE FROM holdfast_snapshot WHERE name = v_name;
        DELETE FROM holdfast_lock WHERE name = v_name;
        SET v_deleted = v_deleted + 1;
      END IF;
    END IF;
    FETCH expired INTO v_name;
  END WHILE;
  COMMIT AND NO CHAIN NO RELEASE;
  SELECT v_found = ${PRUNE_BATCH} AND v_deleted > 0 AS more;`,
  ],
  end_recovery: [
    '',
    `${BEGIN}
  ${INSERT_UNKNOWN} id = id;
  UPDATE holdfast_meta SET started = ${STARTED}, seen = UNIX_TIMESTAMP(),
    server = ${SERVER},
    recovering_us = NULL WHERE id = 1;
  COMMIT AND NO CHAIN NO RELEASE;`,
  ],
}

export function procedure(name: string): string {
  return `holdfast_${name}_${VERSION}`
}

export const PROCEDURE_NAMES: readonly string[] = Object.keys(PROCEDURES).map(procedure)

/** MySQL accepts this clause from 8.0.29. Each server reads only its own kind of comment. */
const IF_NOT_EXISTS = '/*!80029 IF NOT EXISTS */ /*M! IF NOT EXISTS */'

/** The comment distinguishes these procedures from those of 0.2.0, which have none. */
export function procedureDefinitions(create: string): string[] {
  return Object.entries(PROCEDURES).map(
    ([name, [parameters, body]]) =>
      `${create} ${procedure(name)}(${parameters})\n` +
      `COMMENT 'Revision 2' MODIFIES SQL DATA SQL SECURITY INVOKER\nBEGIN\n  ${body}\nEND`,
  )
}

/** With `isLost`, an earlier installation has lost data, and new grants pause. */
export function installation(isLost: boolean): string[] {
  const procedures = procedureDefinitions(`CREATE PROCEDURE ${IF_NOT_EXISTS}`)
  // No call may succeed before the loss is recorded, so that comes before the other tables.
  const [meta, ...tables] = TABLES as [string, ...string[]]
  return [meta, isLost ? `${INSERT_UNKNOWN} server = X''` : INSERT_META, ...tables, ...procedures]
}

/**
 * Returns the statements that create Holdfast's tables and procedures in the current database. Run
 * them one at a time and in order, for example in a migration. `holdfast mysql schema` prints them
 * as a script for the `mysql` client.
 *
 * @example
 * ```ts
 * for (const statement of mysqlSchema()) await knex.raw(statement)
 * ```
 */
export function mysqlSchema(): string[] {
  return installation(false)
}

/** `PRAGMA application_id`: "HOLD" in ASCII. */
export const APPLICATION_ID = 0x484f4c44

/**
 * Stored as the identity of a cooldown that was carried over a reboot and so also expires by the
 * wall clock. The original identity is not needed, because its process is gone.
 */
export const EARLIER_BOOT = 'earlier boot'

export const NEVER_US: number = Number.MAX_SAFE_INTEGER

/**
 * Migration N upgrades the schema from version N to N + 1. Never change a released migration.
 * docs/internals/sqlite.md describes the tables and columns.
 */
export const MIGRATIONS: readonly string[] = [
  `
  CREATE TABLE meta (
    id INTEGER PRIMARY KEY CHECK (id = 1),
    version INTEGER NOT NULL,
    boot TEXT NOT NULL,
    suspended_us INTEGER NOT NULL,
    seen_us INTEGER NOT NULL
  ) STRICT;
  INSERT INTO meta VALUES (1, 0, '', 0, 0);

  CREATE TABLE process (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    bell TEXT NOT NULL,
    pid INTEGER NOT NULL,
    started TEXT NOT NULL,
    namespace TEXT NOT NULL
  ) STRICT;

  CREATE TABLE lock (
    id INTEGER PRIMARY KEY,
    name TEXT NOT NULL UNIQUE,
    kind TEXT NOT NULL,
    capacity INTEGER NOT NULL,
    fence INTEGER NOT NULL,
    ticket INTEGER NOT NULL,
    joined INTEGER NOT NULL,
    taken INTEGER NOT NULL,
    waiting INTEGER NOT NULL,
    quiet_us INTEGER NOT NULL,
    used_ms INTEGER NOT NULL
  ) STRICT;

  CREATE TABLE place (
    lock INTEGER NOT NULL,
    identity TEXT NOT NULL,
    held INTEGER NOT NULL,
    process INTEGER NOT NULL,
    permits INTEGER NOT NULL,
    ends_us INTEGER NOT NULL,
    ticket INTEGER NOT NULL,
    joined INTEGER NOT NULL,
    fence INTEGER NOT NULL,
    granted_us INTEGER NOT NULL,
    grant_ttl_us INTEGER NOT NULL,
    min_hold_us INTEGER NOT NULL,
    lock_delay_us INTEGER NOT NULL,
    about TEXT NOT NULL,
    PRIMARY KEY (lock, identity)
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX place_in_line ON place (lock, held, ticket, joined);

  CREATE TABLE rest (
    id INTEGER PRIMARY KEY,
    lock INTEGER NOT NULL,
    permits INTEGER NOT NULL,
    ends_us INTEGER NOT NULL,
    fence INTEGER NOT NULL,
    granted_us INTEGER NOT NULL,
    about TEXT NOT NULL
  ) STRICT;
  CREATE INDEX rest_of_lock ON rest (lock);
  `,
  "ALTER TABLE rest ADD COLUMN identity TEXT NOT NULL DEFAULT ''",
  `
  ALTER TABLE meta ADD COLUMN era INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE lock ADD COLUMN era INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE lock ADD COLUMN holder TEXT NOT NULL DEFAULT '';
  ALTER TABLE lock ADD COLUMN process INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE lock ADD COLUMN ends_us INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE lock ADD COLUMN granted_us INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE lock ADD COLUMN min_hold_us INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE lock ADD COLUMN lock_delay_us INTEGER NOT NULL DEFAULT 0;
  ALTER TABLE lock ADD COLUMN about TEXT NOT NULL DEFAULT '';
  UPDATE lock SET (holder, process, ends_us, granted_us, min_hold_us, lock_delay_us, about) =
    (SELECT identity, process, ends_us, granted_us, min_hold_us, lock_delay_us, about FROM place
    WHERE place.lock = lock.id AND held = 1)
    WHERE capacity = 1 AND EXISTS (SELECT 1 FROM place WHERE place.lock = lock.id AND held = 1);

  CREATE TABLE holder (
    lock INTEGER NOT NULL,
    identity TEXT NOT NULL,
    process INTEGER NOT NULL,
    permits INTEGER NOT NULL,
    ends_us INTEGER NOT NULL,
    fence INTEGER NOT NULL,
    granted_us INTEGER NOT NULL,
    min_hold_us INTEGER NOT NULL,
    lock_delay_us INTEGER NOT NULL,
    about TEXT NOT NULL,
    PRIMARY KEY (lock, identity)
  ) STRICT, WITHOUT ROWID;
  INSERT INTO holder SELECT lock, identity, process, permits, ends_us, fence, granted_us,
    min_hold_us, lock_delay_us, about FROM place
    WHERE held = 1 AND lock IN (SELECT id FROM lock WHERE capacity > 1);

  CREATE TABLE waiter (
    lock INTEGER NOT NULL,
    identity TEXT NOT NULL,
    process INTEGER NOT NULL,
    permits INTEGER NOT NULL,
    ends_us INTEGER NOT NULL,
    ticket INTEGER NOT NULL,
    joined INTEGER NOT NULL,
    grant_ttl_us INTEGER NOT NULL,
    min_hold_us INTEGER NOT NULL,
    lock_delay_us INTEGER NOT NULL,
    about TEXT NOT NULL,
    PRIMARY KEY (lock, identity)
  ) STRICT, WITHOUT ROWID;
  CREATE INDEX waiter_in_line ON waiter (lock, ticket, joined);
  INSERT INTO waiter SELECT lock, identity, process, permits, ends_us, ticket, joined,
    grant_ttl_us, min_hold_us, lock_delay_us, about FROM place WHERE held = 0;
  DROP TABLE place;
  `,
]

/**
 * Statements on the handoff path, which return tuples. Even those without a result are run with
 * `get`, because `run` allocates an object for the change count.
 */
export const HOT_STATEMENTS = {
  begin: 'BEGIN IMMEDIATE',
  commit: 'COMMIT',
  freePages: 'PRAGMA freelist_count',

  lock: `SELECT id, kind, capacity, fence, ticket, joined, taken, waiting, quiet_us, era, holder,
      process, ends_us, granted_us, min_hold_us, lock_delay_us, about FROM lock
      WHERE name = ?`,
  lockById: `SELECT id, kind, capacity, fence, ticket, joined, taken, waiting, quiet_us, era, holder,
      process, ends_us, granted_us, min_hold_us, lock_delay_us, about FROM lock
      WHERE id = ? AND name = ?`,
  grantState: `SELECT id, capacity, fence, era, holder, process, ends_us, quiet_us FROM lock
      WHERE name = ?`,
  grantStateById: `SELECT id, capacity, fence, era, holder, process, ends_us, quiet_us FROM lock
      WHERE id = ? AND name = ?`,
  saveCounters: `UPDATE lock SET ticket = ?, joined = ?, waiting = ?, quiet_us = ?, used_ms = ?
      WHERE id = ?`,
  saveLock: `UPDATE lock SET kind = ?, capacity = ?, fence = ?, ticket = ?, joined = ?, taken = ?,
      waiting = ?, quiet_us = ?, used_ms = ?, holder = ?, process = ?, ends_us = ?, granted_us = ?,
      min_hold_us = ?, lock_delay_us = ?, about = ? WHERE id = ?`,

  fastAcquire: `UPDATE lock SET fence = max(fence + 1, ?), ticket = max(ticket + 1, ?), taken = 1,
      quiet_us = ?, used_ms = ?, holder = ?, process = ?, ends_us = ?, granted_us = ?,
      min_hold_us = ?, lock_delay_us = ?, about = ?
      WHERE id = ? AND name = ? AND kind = ? AND era = ? AND capacity = 1
      AND taken = 0 AND waiting = 0 RETURNING fence`,
  fastRelease: `UPDATE lock SET taken = 0, quiet_us = 9007199254740991, used_ms = ?, holder = ''
      WHERE id = ? AND name = ? AND holder = ? AND quiet_us > ? AND era = ? AND capacity = 1
      AND taken = 1 AND waiting = 0 RETURNING 1`,

  waiter: 'SELECT ends_us, ticket, joined FROM waiter WHERE lock = ? AND identity = ?',
  addWaiter: `INSERT INTO waiter (lock, identity, process, permits, ends_us, ticket, joined,
      grant_ttl_us, min_hold_us, lock_delay_us, about) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
  dropWaiterIfPresent: 'DELETE FROM waiter WHERE lock = ? AND identity = ? RETURNING 1',
  dropWaiter: 'DELETE FROM waiter WHERE lock = ? AND identity = ?',
  firstWaiter: `SELECT identity, permits, process, grant_ttl_us, min_hold_us, lock_delay_us, about
      FROM waiter WHERE lock = ? ORDER BY ticket, joined LIMIT 1`,
} as const

/**
 * All other statements, which return named columns.
 *
 * The lock named `char(1)`, which `encode` never produces, stores the fence floor: the largest
 * fencing token of any pruned lock. New locks continue from it even if the wall clock goes back.
 */
export const STATEMENTS = {
  rollback: 'ROLLBACK',

  meta: 'SELECT version, boot, suspended_us, seen_us, era FROM meta',
  recordHeartbeat: 'UPDATE meta SET seen_us = ?',
  recordSuspend: 'UPDATE meta SET suspended_us = ?, seen_us = ?, era = era + 1',
  recordBoot: 'UPDATE meta SET boot = ?, suspended_us = ?, seen_us = ?, era = era + 1',
  propagateEra: 'UPDATE lock SET era = (SELECT era FROM meta)',

  addProcess:
    'INSERT INTO process (bell, pid, started, namespace) VALUES (?, ?, ?, ?) RETURNING id',
  processById: 'SELECT bell, pid, started, namespace FROM process WHERE id = ?',
  dropProcessByWakeFile: 'DELETE FROM process WHERE bell = ?',
  dropProcess: 'DELETE FROM process WHERE id = ?',
  dropIdleProcess: `DELETE FROM process WHERE id = ?
      AND NOT EXISTS (SELECT 1 FROM waiter WHERE process = process.id)
      AND NOT EXISTS (SELECT 1 FROM holder WHERE process = process.id)
      AND NOT EXISTS (SELECT 1 FROM lock WHERE process = process.id AND holder <> '') RETURNING 1`,

  addLock: `INSERT INTO lock (name, kind, capacity, fence, ticket, joined, taken, waiting, quiet_us,
      used_ms, era) VALUES (?, ?, ?,
      coalesce((SELECT fence FROM lock WHERE name = char(1)), 0), 0, 0, 0, 0,
      9007199254740991, ?, (SELECT era FROM meta)) RETURNING id, era, fence`,
  lockNames: `SELECT name, quiet_us FROM lock WHERE name > ? AND name >= ? AND taken > 0
      ORDER BY name LIMIT ?`,
  maxLockId: 'SELECT max(id) AS id FROM lock',
  pruneCandidates: `SELECT id, used_ms, max(
      iif(holder = '', 0, max(ends_us + lock_delay_us, granted_us + min_hold_us)),
      coalesce((SELECT max(max(ends_us + lock_delay_us, granted_us + min_hold_us)) FROM holder
      WHERE holder.lock = lock.id), 0),
      coalesce((SELECT max(ends_us) FROM waiter WHERE waiter.lock = lock.id), 0),
      coalesce((SELECT max(ends_us) FROM rest WHERE rest.lock = lock.id), 0)) AS used_until_us
      FROM lock WHERE id > ? ORDER BY id LIMIT 2`,
  dropLock: 'DELETE FROM lock WHERE id = ? RETURNING fence',
  raiseFenceFloor: `INSERT INTO lock (name, kind, capacity, fence, ticket, joined, taken, waiting, quiet_us,
      used_ms) VALUES (char(1), 'mutex', 1, ?, 0, 0, 0, 0, 9007199254740991, 9007199254740991)
      ON CONFLICT (name) DO UPDATE SET fence = excluded.fence WHERE fence < excluded.fence`,
  dropHolders: 'DELETE FROM holder WHERE lock = ?',
  dropWaiters: 'DELETE FROM waiter WHERE lock = ?',

  entryWithoutCapacity: `SELECT 1 FROM holder WHERE lock = ? AND about NOT GLOB '{"of":*'
      UNION ALL SELECT 1 FROM waiter WHERE lock = ? AND about NOT GLOB '{"of":*' LIMIT 1`,
  holder: 'SELECT * FROM holder WHERE lock = ? AND identity = ?',
  holders: 'SELECT * FROM holder WHERE lock = ? ORDER BY fence',
  firstHolder: 'SELECT * FROM holder WHERE lock = ? ORDER BY fence LIMIT 1',
  addHolder: `INSERT INTO holder (lock, identity, process, permits, ends_us, fence, granted_us,
      min_hold_us, lock_delay_us, about) VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?)`,
  dropHolder: 'DELETE FROM holder WHERE lock = ? AND identity = ? RETURNING *',
  dropExpiredHolders: 'DELETE FROM holder WHERE lock = ? AND ends_us <= ? RETURNING *',
  renewHolder: `UPDATE holder SET ends_us = ?, process = ?, fence = ?
      WHERE lock = ? AND identity = ?`,
  expireHoldersOfProcess:
    'UPDATE holder SET ends_us = min(ends_us, ?) WHERE lock = ? AND process = ?',

  renewWaiter: 'UPDATE waiter SET ends_us = ?, process = ? WHERE lock = ? AND identity = ?',
  firstWaiterByName: `SELECT identity, process FROM waiter
      WHERE lock = (SELECT id FROM lock WHERE name = ?) ORDER BY ticket, joined LIMIT 1`,
  expiredWaiters: 'SELECT identity FROM waiter WHERE lock = ? AND ends_us <= ?',
  waiters: `SELECT identity, permits, about FROM waiter WHERE lock = ?
      ORDER BY ticket, joined LIMIT 100`,
  countAhead: 'SELECT count(*) AS n FROM waiter WHERE lock = ? AND (ticket, joined) < (?, ?)',

  cooldowns:
    'SELECT permits, ends_us, fence, granted_us, about FROM rest WHERE lock = ? ORDER BY id',
  dropExpiredCooldowns: 'DELETE FROM rest WHERE lock = ? AND ends_us <= ? RETURNING permits',
  dropPreBootCooldowns: `DELETE FROM rest WHERE lock = ? AND identity = ?
      AND fence + ends_us - granted_us <= ? RETURNING permits`,
  addCooldown: `INSERT INTO rest (lock, permits, ends_us, fence, granted_us, about, identity)
      VALUES (?, ?, ?, ?, ?, ?, ?)`,
  dropCooldowns: 'DELETE FROM rest WHERE lock = ? RETURNING permits',
  dropCooldownsByIdentity: 'DELETE FROM rest WHERE lock = ? AND identity = ? RETURNING permits',
  dropCooldownByFence: 'DELETE FROM rest WHERE lock = ? AND fence = ? RETURNING permits',
  nextExpiry: `SELECT min(ends_us) AS us FROM (SELECT ends_us FROM holder WHERE lock = ?
      UNION ALL SELECT ends_us FROM waiter WHERE lock = ?
      UNION ALL SELECT ends_us FROM rest WHERE lock = ?)`,
} as const

export type HotName = keyof typeof HOT_STATEMENTS
export type StatementName = keyof typeof STATEMENTS

/**
 * Escapes NUL, at which some drivers truncate text, making distinct names collide. The encoding
 * preserves prefixes, which `list` relies on.
 */
export function encode(text: string): string {
  if (!text.includes('\0') && !text.includes('\u0001')) return text
  return text.replaceAll('\u0001', '\u0001b').replaceAll('\0', '\u0001a')
}

export function decode(text: string): string {
  if (!text.includes('\u0001')) return text
  return text.replaceAll('\u0001a', '\0').replaceAll('\u0001b', '\u0001')
}

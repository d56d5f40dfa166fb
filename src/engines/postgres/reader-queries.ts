/*
 * Reads that need only SELECT. They mirror sql/functions/{inspect,list,recovery}.sql, which may
 * write. Each is a JSON expression in which `args` is an array of text and `now_us` the time.
 */

import { ADVISORY_CLASS } from './protocol.ts'

/** Bounds the work of one statement: there may be millions of idle names. */
const MAX_SCAN = 5000

/** How soon the end of a guarded transaction is noticed. */
const GUARD_POLL_US = 50_000

/** A read-only role may lack the privilege to call `now_1`. */
const NOW = `(date_part('epoch', clock_timestamp()) * 1000000)::bigint`

export function withArguments(expression: string, now: string = NOW): string {
  return `(SELECT coalesce(to_json(${expression})::text, 'null') FROM (SELECT
    ARRAY(SELECT json_array_elements_text($1::text::json)) AS args,
    ${now} AS now_us OFFSET 0) request)`
}

/** Versions 1 and 2 have no `state`, `long_lease` or `record`. */
export const SCHEMA = `CASE WHEN to_regclass('holdfast.lock') IS NULL THEN 'missing'
  WHEN to_regclass('holdfast.long_lease') IS NULL THEN 'old' ELSE 'current' END`

export const OLD_PAUSE = 'coalesce((SELECT closed_until_us FROM holdfast.epoch), 0)'

/** The end of the server-wide pause, or NULL if no call has checked the state since a restart. */
export const VERIFIED_PAUSE = `(SELECT paused_until_us
  FROM holdfast.state s, holdfast.meta m, holdfast.lock l
  WHERE s.meta_xmin = m.xmin AND s.started = pg_postmaster_start_time()
    AND s.path = pg_relation_filepath(s.tableoid) AND l.name = '')`

/** What the next call's check will find. These functions write nothing. */
export const PREDICTED_STATE: string = `(SELECT json_build_object('isIntact', is_intact,
    'pausedUntilUs', greatest(${OLD_PAUSE}, (SELECT paused_until_us FROM holdfast.state),
      (SELECT holdfast.lost_until_1(m, here) FROM holdfast.meta m WHERE NOT is_intact)))
  FROM holdfast.origin_1() here, holdfast.intact_1(here) is_intact)`

const MAY_BE_PAUSED = `(l.fence = 0 OR l.kind NOT IN ('mutex', 'election') AND l.ends_us > now_us)`

const IS_GUARDED = `EXISTS (SELECT 1 FROM pg_locks k JOIN pg_database d ON d.oid = k.database
  WHERE d.datname = current_database() AND k.locktype = 'advisory'
    AND (k.classid::bigint << 32 | k.objid::bigint)
      = hashtextextended(identity, ${ADVISORY_CLASS}))`

/** The leases of the lock `l`, without restored cooldowns. `limit` applies to `holder`. */
function leases(freeUs: string, limit = ''): string {
  return `ARRAY(SELECT to_json(lease) FROM (SELECT identity, about, permits, capacity, fence,
      granted_us AS "grantedUs", CASE WHEN rest THEN 0 ELSE ends_us END AS "endsUs",
      ${freeUs} AS "freeUs"
    FROM ((SELECT identity, about, permits, capacity, fence, granted_us, rest, ends_us, delay_us,
          min_hold_us, joined FROM holdfast.holder WHERE lock = l.name AND joined > 0 ${limit})
        UNION ALL SELECT l.holder, l.about, 1, 1, l.fence, l.granted_us, l.rest, l.ends_us,
          l.delay_us, l.min_hold_us, 0
        WHERE l.kind IN ('mutex', 'election') AND l.taken > 0 AND l.fence > 0) h
    ORDER BY joined) lease)`
}

/** The first waiters of the lock `l` that meet `condition`. */
function waiters(condition: string, limit: string | number): string {
  return `ARRAY(SELECT to_json(w) FROM (SELECT identity, about, permits, capacity, ticket,
      ends_us AS "endsUs"
    FROM holdfast.waiter WHERE lock = l.name AND ticket >= l.front AND ${condition}
    ORDER BY ticket, joined LIMIT ${limit}) w)`
}

const FREE_US = `(SELECT CASE WHEN free_us > now_us THEN free_us
    WHEN ${IS_GUARDED} THEN now_us + ${GUARD_POLL_US} ELSE 0 END
  FROM (SELECT CASE WHEN rest THEN ends_us
    ELSE greatest(ends_us + delay_us, granted_us + min_hold_us) END AS free_us) free)`

/** `args`: the name and how many waiters to list. Restored cooldowns come from `RECORDED`. */
export const LOCK: string = `(SELECT json_build_object('kind', l.kind, 'mayBePaused', ${MAY_BE_PAUSED},
    'isUngranted', l.fence = 0, 'leases', ${leases(FREE_US)},
    'waiting', (SELECT count(*) FROM holdfast.waiter
      WHERE lock = l.name AND ticket >= l.front AND ends_us > now_us),
    'waiters', ${waiters('ends_us > now_us', 'args[2]::int')})
  FROM holdfast.lock l WHERE l.name = args[1])`

/** Whether `MANY_LOCKS` can run. It reads only the catalog, so it logs no error if not. */
export const CAN_READ_MANY = `(SELECT count(*) = 5 FROM pg_catalog.pg_class
  WHERE relnamespace = pg_catalog.to_regnamespace('holdfast')
    AND relname IN ('state', 'meta', 'lock', 'holder', 'waiter')
    AND pg_catalog.has_table_privilege(oid, 'SELECT'))`

/** The most holders, and the most waiters, of a lock that shares a statement. */
export const MAX_ENTRIES = 100

/** Two replies arrive within the default timeout at 1 Mbit/s. */
export const MAX_REPLY_BYTES = 55_000

/**
 * `args`: the names. Returns each lock's rows, including expired ones, or NULL if it has no row,
 * may be paused, or is too large, or if the state is not verified. The largest are left out first.
 * Each list is limited in the order of its index, so that one long queue cannot make the planner
 * scan a table for every name.
 */
export const MANY_LOCKS: string = `ARRAY(SELECT CASE WHEN sum(octet_length(stored::text))
      OVER (ORDER BY octet_length(stored::text), n) <= ${MAX_REPLY_BYTES} THEN stored END
  FROM (SELECT n, (SELECT json_build_object('kind', l.kind, 'taken', l.taken, 'waiting', l.waiting,
        'leases', ${leases('ends_us', `ORDER BY identity, joined LIMIT ${MAX_ENTRIES + 1}`)},
        'waiters', ${waiters('true', MAX_ENTRIES + 1)})
      FROM holdfast.lock l WHERE l.name = wanted AND l.waiting <= ${MAX_ENTRIES}
        AND NOT ${MAY_BE_PAUSED} AND ${VERIFIED_PAUSE} IS NOT NULL) AS stored
    FROM unnest(args) WITH ORDINALITY names (wanted, n) OFFSET 0) locks ORDER BY n)`

/** The long leases and minimum holds of `args[1]`, which outlast data loss. Oldest first. */
export const RECORDED = `ARRAY(SELECT to_json(r) FROM (SELECT identity, about, kind, permits,
    capacity, fence, granted_us AS "grantedUs", ends_us AS "endsUs", hold_until_us AS "freeUs"
  FROM holdfast.long_lease WHERE lock = args[1] AND greatest(ends_us, hold_until_us) > now_us
  ORDER BY granted_us) r)`

/**
 * `args`: the prefix and the cursor. Returns the last name if the page is full, and
 * the names that meet `condition`, each with the value of `isCertain`.
 */
function page(table: string, name: string, condition: string, isCertain: string): string {
  return `(SELECT json_build_object(
      'last', CASE WHEN count(*) = ${MAX_SCAN} THEN max(${name}) END,
      'names', coalesce(json_agg(json_build_array(${name}, ${isCertain}) ORDER BY ${name})
        FILTER (WHERE ${condition}), '[]'))
    FROM (SELECT * FROM ${table} WHERE ${name} > args[2] AND ${name} >= args[1]
      ORDER BY ${name} LIMIT ${MAX_SCAN}) r WHERE starts_with(${name}, args[1]))`
}

export const LOCK_PAGE: string = page(
  'holdfast.lock',
  'name',
  'taken > 0 OR waiting > 0',
  'quiet_us > now_us',
)

export const RECORDED_PAGE: string = page(
  'holdfast.long_lease',
  'lock',
  'greatest(ends_us, hold_until_us) > now_us',
  'false',
)

/** `args[3]` is the kind. */
export const RECORD_PAGE: string = page(
  '(SELECT name, expires_us FROM holdfast.record WHERE kind = args[3]) k',
  'name',
  'expires_us > now_us',
  'true',
)

/** `args`: the kind, followed by the names. It stops once the reply is full. */
export const RECORDS: string = `ARRAY(SELECT stored FROM (SELECT n, stored, sum(octet_length(stored))
      OVER (ORDER BY n ROWS BETWEEN UNBOUNDED PRECEDING AND 1 PRECEDING) AS bytes
    FROM (SELECT n, (SELECT value FROM holdfast.record
        WHERE kind = args[1] AND name = wanted AND expires_us > now_us) AS stored
      FROM unnest(args[2:]) WITH ORDINALITY names (wanted, n) OFFSET 0) records) totals
  WHERE coalesce(bytes, 0) < ${MAX_REPLY_BYTES} ORDER BY n)`

/**
 * The time left on the lost long leases after the cursor `args[1]`, and the next cursor. `args[2]`
 * is whether the other tables are intact. An owned lock is restored instead of paused.
 */
export const LOST_LEASES: string = `(SELECT json_build_array(max(ends_us - now_us) FILTER (
      WHERE ends_us > now_us AND NOT starts_with(about, '{"owner":') AND NOT (args[2]::boolean
        AND (EXISTS (SELECT 1 FROM holdfast.lock l WHERE l.name = r.lock AND NOT ${MAY_BE_PAUSED})
          OR EXISTS (SELECT 1 FROM holdfast.holder h
            WHERE h.lock = r.lock AND h.identity = r.identity AND h.joined > 0)))),
    CASE WHEN count(*) = ${MAX_SCAN} THEN max(lock) END)
  FROM (SELECT * FROM holdfast.long_lease WHERE lock > args[1] ORDER BY lock LIMIT ${MAX_SCAN}) r)`

import type { Engine } from '../../core/contract/engine.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { checkObject } from '../../core/options/validation.ts'
import { machineClock, systemClock } from '../../system/clock.ts'
import { warn } from '../../system/warnings.ts'
import { SqliteEngine } from './engine.ts'
import { resolveSettings, type SqliteOptions } from './settings.ts'

export type { SqliteOptions }

/** Each attempt to open a busy file lasts up to `commandTimeoutMs`. */
const MAX_OPEN_ATTEMPTS = 10

const COMMON_OPTIONS = { commandTimeoutMs: true, fenceTtlMs: true, clock: true } as const
const SQLITE_OPTIONS = optionNames<SqliteOptions>('sqlite', { path: true, ...COMMON_OPTIONS })
const CONNECT_OPTIONS = optionNames<Omit<SqliteOptions, 'path'>>('connectSqlite', COMMON_OPTIONS)

/**
 * Creates an engine that shares locks between the processes of one machine through a SQLite file.
 * The file is opened on first use.
 *
 * Throws `UnsupportedError` if SQLite is unavailable, and `TypeError` or `RangeError` for invalid
 * options.
 *
 * @example
 * ```ts
 * import { createHoldfast } from 'holdfast'
 * import { sqlite } from 'holdfast/sqlite'
 *
 * const holdfast = createHoldfast({ engine: sqlite({ path: './locks.db' }) })
 * ```
 */
export function sqlite(options: SqliteOptions = {}): Engine {
  // A wrapper of the engine may not forward its clock, and then gets the system clock.
  const engine = new SqliteEngine(resolveSettings(options, systemClock))
  checkOptionNames(options, SQLITE_OPTIONS, warn)
  return engine
}

/**
 * Like {@link sqlite}, but opens the file immediately. `path` is a file path, a `sqlite:` URL, or
 * `''` for the default file.
 *
 * Rejects with `EngineError` if permission is denied, the disk is read-only or full, the file is on
 * a network file system, or it belongs to a newer Holdfast or another program.
 *
 * @example
 * ```ts
 * import { createHoldfast } from 'holdfast'
 * import { connectSqlite } from 'holdfast/sqlite'
 *
 * const holdfast = createHoldfast({ engine: await connectSqlite('./locks.db') })
 * ```
 */
export async function connectSqlite(
  path: string,
  options: Omit<SqliteOptions, 'path'> = {},
): Promise<Engine> {
  checkObject('options', options)
  checkOptionNames(options, CONNECT_OPTIONS, warn)
  const engine = new SqliteEngine(resolveSettings({ ...options, path }, machineClock))
  // Processes that start together contend for a new file, and the runtime does not retry this call.
  for (let attempts = 1; ; attempts++) {
    try {
      await engine.open()
      return engine
    } catch (error) {
      if (error instanceof EngineError && error.transient && attempts < MAX_OPEN_ATTEMPTS) continue
      await engine.close()
      throw error
    }
  }
}

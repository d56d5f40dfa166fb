import type { Clock } from '../../core/contract/clock.ts'
import type { Engine } from '../../core/contract/engine.ts'
import { EngineError, UnsupportedError } from '../../core/contract/errors.ts'
import { optionNames, warnUnknownOptions } from '../../core/options/option-names.ts'
import { optionalDuration } from '../../core/options/options.ts'
import { checkObject } from '../../core/options/validation.ts'
import { machineClock, systemClock, wallMicros } from '../../system/clock.ts'
import { systemRandom } from '../../system/random.ts'
import { warn } from '../../system/warnings.ts'
import { isWorkers } from '../../system/workers.ts'
import { DEFAULT_FENCE_TTL_MS } from '../shared/fence-ttl.ts'
import { readEngineUrl } from '../shared/url-settings.ts'
import { loadBinding } from './driver/binding.ts'
import { SqliteEngine } from './engine.ts'
import { checkLiteralPath } from './literal-path.ts'
import { resolvePath } from './paths.ts'
import { MachineClock, machineSources } from './platform/machine-clock.ts'

/** Each attempt to open a busy file lasts up to `commandTimeoutMs`. */
const MAX_OPEN_ATTEMPTS = 10

/** Options for {@link sqlite} and {@link connectSqlite}. */
export interface SqliteOptions {
  /**
   * Path or `sqlite:` URL of the database. A missing file is created, accessible only to the
   * current user. `sqlite://machine` selects the machine-wide file, shared by all users who can
   * write to its folder. Default: `holdfast/locks.db` in the user's state directory.
   */
  readonly path?: string | undefined
  /**
   * How long a call retries while other processes keep the database busy, from 1 to 2147483647.
   * Default: 1000.
   */
  readonly commandTimeoutMs?: number | undefined
  /**
   * How long an unused lock's last fencing token is kept, from 1000 to 2147483647. Tokens keep
   * increasing even after it is removed. Default: five minutes.
   */
  readonly fenceTtlMs?: number | undefined
  /** Replaces the system clock in tests. */
  readonly clock?: Clock | undefined
}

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
  // The engine may become a node of a quorum, which uses the system clock.
  const engine = createEngine(options, systemClock)
  warnUnknownOptions(options, SQLITE_OPTIONS, warn)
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
  warnUnknownOptions(options, CONNECT_OPTIONS, warn)
  const engine = createEngine({ ...options, path }, machineClock)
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

function createEngine(given: SqliteOptions, defaultClock: Clock): SqliteEngine {
  if (isWorkers) {
    throw new UnsupportedError(
      'Cloudflare Workers share no file system for SQLite. Connect to Redis or PostgreSQL.',
    )
  }
  checkObject('options', given)
  const text = given.path ?? ''
  const isUrl = typeof text === 'string' && /^\s*["']?sqlite:/i.test(text)
  const [input, options] = isUrl ? readEngineUrl(text, given) : [text, given]
  const { clock = defaultClock } = options
  const commandTimeoutMs = optionalDuration('commandTimeoutMs', options.commandTimeoutMs, 1) ?? 1000
  const fenceTtlMs =
    optionalDuration('fenceTtlMs', options.fenceTtlMs, 1000) ?? DEFAULT_FENCE_TTL_MS
  const binding = loadBinding()
  const path = resolvePath(input)
  const pathFinding = checkLiteralPath(input, path)
  if (pathFinding !== undefined) warn(pathFinding)
  return new SqliteEngine({
    binding,
    path,
    pathFinding,
    clock,
    machine: new MachineClock(machineSources()),
    wallMicros,
    usesSqliteClock: true,
    random: () => systemRandom.fraction(),
    commandTimeoutMs,
    fenceTtlMs,
  })
}

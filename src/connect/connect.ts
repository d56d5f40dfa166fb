import type { Clock } from '../core/contract/clock.ts'
import type { Engine } from '../core/contract/engine.ts'
import type { Finding } from '../core/contract/finding.ts'
import { Holdfast } from '../core/holdfast.ts'
import { asChecked, warnUnknownOptions } from '../core/options/option-names.ts'
import { formatValue } from '../core/options/validation.ts'
import type { PostgresClient } from '../engines/postgres/index.ts'
import type { RedisClient } from '../engines/redis/index.ts'
import { programClock, systemClock } from '../system/clock.ts'
import { warn } from '../system/warnings.ts'
import { openEngine } from './open-engine.ts'
import {
  CONNECT_OPTIONS,
  type ConnectOptions,
  CREATE_OPTIONS,
  type HoldfastOptions,
  resolveOptions,
} from './options.ts'
import { clientKindOf, defaultUrl, describeInstance, hasTarget } from './target.ts'

/**
 * Connects to an engine, given a URL or a Redis or PostgreSQL client.
 *
 * - `redis://[user:password@]host[:port][/database]`, `rediss://` (TLS), `valkey://`, `valkeys://`
 * - the same with `+sentinel` or `+cluster`, as in `redis+sentinel://host,host/name`
 * - `unix:///path/to/redis.sock?db=0`, `redis+unix:` or `valkey+unix:`
 * - `quorum:redis://a,redis://b,redis://c` for a majority of 3, 5, 7 or 9 servers
 * - `postgres://user:password@host/database`, which needs the `pg` package
 * - `sqlite:./locks.db` for one machine, or `sqlite://machine` for all of its users
 * - `memory:` for this process (each worker thread has its own locks)
 *
 * Whitespace around a URL is ignored. Without a URL or client, it uses `HOLDFAST_URL`, or else the
 * current user's SQLite file on this machine. Rejects with `EngineError` if the engine is
 * unreachable, `UnsupportedError` for an unsupported URL, and TypeError or RangeError for an
 * invalid URL or option. Server connections keep the process running until you call `close()`.
 *
 * @example
 * ```ts
 * const holdfast = await connect('redis://localhost:6379')
 * await holdfast.mutex('report').run(({ signal }) => sendReport({ signal }))
 * await holdfast.close()
 * ```
 */
export function connect(): Promise<Holdfast>
export function connect(
  to: URL | RedisClient | PostgresClient | ConnectOptions,
  options?: ConnectOptions,
): Promise<Holdfast>
export function connect(url: string, options?: ConnectOptions): Promise<Holdfast>
export async function connect(...given: readonly unknown[]): Promise<Holdfast> {
  const [to, options = {}] = (hasTarget(given) ? given : [defaultUrl(given[0]), ...given]) as [
    string | URL | RedisClient | PostgresClient,
    ConnectOptions?,
  ]
  const target = to instanceof URL ? to.href : to
  if (typeof target !== 'string' && clientKindOf(target) === undefined) {
    throw new TypeError(
      `url must be a string, got ${describeInstance(to) ?? formatValue(to)}. For the default, call connect().`,
    )
  }
  // Validate before connecting, so that an invalid option cannot leak a connection.
  const settings = resolveOptions(options)
  warnUnknownOptions(options, CONNECT_OPTIONS, warn)
  // A URL read from a file often ends with a newline.
  const engine = await openEngine(
    typeof target === 'string' ? target.trim() : target,
    asChecked(options),
  )
  warnOfDangers(engine, { ...settings.defaults, ...settings })
  return new Holdfast({ ...settings, engine, clock: clockFor(engine, options) })
}

/**
 * Creates a Holdfast on an existing engine.
 *
 * @example
 * ```ts
 * import { postgres } from 'holdfast/postgres'
 *
 * const holdfast = createHoldfast({ engine: postgres(pool), ttlMs: 30_000 })
 * ```
 */
export function createHoldfast(options: HoldfastOptions & { readonly engine: Engine }): Holdfast {
  const engine = (options as Partial<typeof options> | undefined)?.engine
  // Checked first, for a helpful error if an engine or URL was passed instead of the options.
  if (typeof engine?.acquire !== 'function') {
    throw new TypeError(
      `engine must be an engine, got ${formatValue(engine)}. Make it of a client, as in ` +
        'createHoldfast({ engine: postgres(pool) }) with postgres from "holdfast/postgres" or redis ' +
        'from "holdfast/redis"; or hand a URL or a client to connect().',
    )
  }
  const settings = resolveOptions(options)
  warnUnknownOptions(options, CREATE_OPTIONS, warn)
  return new Holdfast({ ...settings, engine, clock: clockFor(engine, options) })
}

/** Runs a quick diagnosis in the background and warns about dangerous findings. */
function warnOfDangers(
  engine: Engine,
  { ttlMs, requestTimeoutMs }: { ttlMs: number; requestTimeoutMs: number },
): void {
  const diagnosis = engine.diagnose?.({ ttlMs, requestTimeoutMs, quick: true })
  const report = (findings: readonly Finding[]): void => {
    for (const finding of findings) if (finding.severity === 'danger') warn(finding)
  }
  // A failure is ignored, because the first lock call reports the same cause.
  diagnosis?.then(report, () => undefined)
}

/** A single-machine engine may have its own `clock`, which the core must then share. */
function clockFor(engine: Engine, { clock }: HoldfastOptions): Clock {
  const { clock: own } = engine as { readonly clock?: Partial<Clock> }
  if (clock !== undefined) return clock
  // A custom engine may have an unrelated property with this name.
  if (typeof own?.now === 'function' && typeof own.setTimer === 'function') return own as Clock
  return engine.name === 'memory' ? programClock : systemClock
}

import { type OptionNames, optionNames } from '../core/options/option-names.ts'
import { MAX_MS } from '../core/options/options.ts'
import {
  checkFunction,
  checkObject,
  formatValue,
  parseDuration,
} from '../core/options/validation.ts'

/**
 * A server of `node:http`, `node:https` or `node:http2`. This type lists only enough members to
 * recognize one without Node's types. Do not implement it yourself.
 */
export interface ShutdownServer {
  /** Whether the server accepts connections. */
  readonly listening: boolean
  /** Stops accepting connections. */
  close(callback?: () => void): unknown
  /** Adds an event listener. */
  prependListener(event: 'connection', listener: () => void): unknown
}

/** Options of `shutDownOnSignal`. */
export interface ShutdownOptions {
  /**
   * Servers whose requests finish before Holdfast closes, such as Express's `app.listen()` or
   * Fastify's `app.server`.
   */
  readonly servers?: readonly ShutdownServer[] | undefined
  /**
   * How long work that holds a lock may continue, counted from the signal: 0 to 2147483647.
   * Requests that hold no lock get 80% of this time. Give your process manager a timeout that is 5
   * s longer. If several calls set it, the largest value applies. Default: 25000.
   */
  readonly finishMs?: number | undefined
  /**
   * Stops your own consumers, loops and streams, once the servers have stopped listening. Locks
   * keep working until its promise settles, for up to 80% of `finishMs`. If it fails or outlasts
   * `finishMs`, the process logs that and exits with code 1.
   */
  readonly onDrain?: (() => unknown) | undefined
  /**
   * Closes your own clients and pools, after Holdfast has closed. If it fails or takes more than
   * 2 s, the process logs that and exits with code 1.
   */
  readonly onClosed?: (() => unknown) | undefined
}

export interface ShutdownSettings {
  readonly servers: readonly ShutdownServer[]
  readonly finishMs: number | undefined
  readonly onDrain: (() => unknown) | undefined
  readonly onClosed: () => unknown
}

export const OPTION_NAMES: OptionNames = /* @__PURE__ */ optionNames<ShutdownOptions>(
  'shutDownOnSignal',
  { servers: true, finishMs: true, onDrain: true, onClosed: true },
)

const DEFAULT_FINISH_MS = 25_000

const SERVER_ADVICE =
  "Pass { servers: [server] }, with the result of createServer() or of Express's app.listen(), or Fastify's app.server."

export function shutdownSettings(options: ShutdownOptions): ShutdownSettings {
  // A misplaced server would go unnoticed until a deployment cuts off its requests.
  if (Array.isArray(options) || 'listen' in Object(options) || 'server' in Object(options)) {
    throw new TypeError(
      `shutDownOnSignal takes its servers in the option "servers". ${SERVER_ADVICE}`,
    )
  }
  checkObject('options', options)
  const { servers = [], finishMs, onDrain, onClosed = () => undefined } = options
  checkServers(servers)
  if (onDrain !== undefined) checkFunction('onDrain', onDrain)
  checkFunction('onClosed', onClosed)
  return {
    servers,
    finishMs: finishMs === undefined ? undefined : parseDuration('finishMs', finishMs, 0, MAX_MS),
    onDrain,
    onClosed,
  }
}

/**
 * A process has one deadline. If an instance closed earlier, its leases would expire while the
 * process kept running any work that ignores its signal.
 */
export function sharedFinishMs(calls: readonly ShutdownSettings[]): number {
  const given = calls.flatMap(({ finishMs }) => finishMs ?? [])
  return given.length > 0 ? Math.max(...given) : DEFAULT_FINISH_MS
}

function checkServers(servers: unknown): void {
  if (!Array.isArray(servers)) {
    throw new TypeError(`servers must be an array, got ${formatValue(servers)}. ${SERVER_ADVICE}`)
  }
  const index = servers.findIndex((server) => !isServer(server))
  if (index === -1) return
  throw new TypeError(
    `servers[${index}] must be a Node.js server, got ${formatValue(servers[index])}. ${SERVER_ADVICE}`,
  )
}

function isServer(value: unknown): boolean {
  const server = Object(value) as Partial<ShutdownServer>
  return (
    typeof server.listening === 'boolean' &&
    typeof server.close === 'function' &&
    typeof server.prependListener === 'function'
  )
}

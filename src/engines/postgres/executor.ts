import { type Clock, sleep } from '../../core/contract/clock.ts'
import { closedError, EngineError } from '../../core/contract/errors.ts'
import { responsiveNow, startTimeout } from '../../core/timing/timeout.ts'
import { systemClock } from '../../system/clock.ts'
import { isLogging, logCommand } from '../../system/command-log.ts'
import { systemRandom } from '../../system/random.ts'
import { clearTimeout, setTimeout } from '../../system/timers.ts'
import type { PostgresRow, Query } from './clients/query.ts'
import { statementTimeout } from './clients/statement-timeout.ts'
import {
  MISSING_OBJECT,
  type PostgresTask,
  sqlState,
  toEngineError,
  transientError,
} from './errors.ts'
import type { Invoke } from './invocation.ts'
import { PoolDelay } from './pool-delay.ts'
import { PROTOCOL } from './protocol.ts'
import { IS_PUBLISHED, postgresSchema, withSchemaFlags } from './schema.ts'

export interface ExecutorSettings {
  readonly query: Query
  /** Whether `query` accepts several statements at once, and returns the rows of the last. */
  readonly isMultiStatement: boolean
  readonly invoke: Invoke
  readonly clock: Clock
  readonly commandTimeoutMs: number
  readonly connectTimeoutMs: number
  /** Returns a promise if the engine's own pool must connect first. */
  readonly ensureConnection?: () => Promise<void> | undefined
  /** How long a call waits for that promise. Defaults to `connectTimeoutMs`. */
  readonly connectWaitMs?: number | undefined
}

interface ReplyOptions<T> {
  /** Applies if it is shorter than `commandTimeoutMs`. */
  readonly timeoutMs?: number
  /** Replaces `commandTimeoutMs`. */
  readonly limitMs?: number
  /** Receives a reply that arrives after the statement timed out. */
  readonly onLate?: (reply: T) => void
}

type FunctionName =
  | 'acquire'
  | 'renew'
  | 'release'
  | 'batch'
  | 'inspect'
  | 'list'
  | 'look'
  | 'heard'
  | 'time'
  | 'recovery'
  | 'prune'
  | 'read_record'
  | 'write_record'
  | 'list_records'

/** How many statements this process has sent, for `holdfast bench`. */
export const traffic: { commands: number } = { commands: 0 }

/** At stricter levels, all but one of the concurrent calls on a lock fail to serialize. */
const READ_COMMITTED = 'SET TRANSACTION ISOLATION LEVEL READ COMMITTED;'
const SERIALIZATION_FAILURE = '40001'

/**
 * A conflict with another call, or a pooled connection that the application left inside a
 * transaction. The pool discards that connection after the error.
 */
const RETRYABLE_STATE = /^(40|25001|25P02)/
const MAX_ATTEMPTS = 20

/** How long a failure keeps the process running, so that the core can retry. */
const RETRY_GRACE_MS = 3000

/** Runs statements with timeouts and retries, and installs the schema on demand. */
export class Executor {
  readonly #settings: ExecutorSettings
  readonly #poolDelay: PoolDelay
  /** The failure callbacks of the statements in flight. */
  readonly #pending = new Set<(error: unknown) => void>()
  /**
   * Precedes statements that a migration may block. After a client-side timeout the pool drops the
   * connection but its backend keeps waiting, which would use up the server's connections. The
   * server times out first, because only it can report the cause.
   */
  readonly #setLockTimeout: string
  /** Precedes every call after the first serialization failure. */
  #setIsolation = ''
  #lastTimedOut = false
  /** Set by the first timeout, or to `-Infinity` if a reply comes first. */
  #connectDeadline: number | undefined
  #installing: Promise<unknown> | undefined
  #graceTimer: NodeJS.Timeout | undefined
  #closed = false

  constructor(settings: ExecutorSettings) {
    this.#settings = settings
    this.#poolDelay = new PoolDelay(settings.commandTimeoutMs)
    this.#setLockTimeout = settings.isMultiStatement
      ? `SET LOCAL lock_timeout = ${Math.ceil(settings.commandTimeoutMs * 0.75)};`
      : ''
  }

  /** The timeout of a statement sent now, including the expected wait for a connection. */
  get timeoutMs(): number {
    return this.#settings.commandTimeoutMs + this.#poolDelay.estimateMs(responsiveNow(systemClock))
  }

  /** Through the application's client, a slow first connection appears as statement timeouts. */
  get connectRemainingMs(): number {
    if (this.#connectDeadline === undefined) return 0
    return Math.max(0, this.#connectDeadline - responsiveNow(systemClock))
  }

  /** Returns a promise if there is no connection yet. It rejects with `EngineError`. */
  connect(task: PostgresTask): Promise<void> | undefined {
    return this.#settings.ensureConnection?.()?.catch((error: unknown) => {
      throw this.#handleFailure(task, error)
    })
  }

  /**
   * Keeps the time to reconnect an idle pool out of the statement's timeout. During an outage,
   * statements fail after their own timeout instead, so that each retry tries a new connection.
   */
  reconnect(task: PostgresTask): Promise<void> | undefined {
    const connecting = this.#lastTimedOut ? undefined : this.connect(task)
    if (connecting === undefined) return undefined
    const { connectTimeoutMs, connectWaitMs = connectTimeoutMs } = this.#settings
    return new Promise((resolve, reject) => {
      const onTimeout = (): void => {
        this.#lastTimedOut = true
        resolve()
      }
      const timer = startTimeout(systemClock, onTimeout, connectWaitMs)
      connecting.finally(() => timer.cancel()).then(resolve, reject)
    })
  }

  /** Calls one of the functions in sql/functions. */
  async call(
    task: PostgresTask,
    name: FunctionName,
    argument: string,
    options?: ReplyOptions<string>,
  ): Promise<string> {
    // A renewal cannot wait for one slow attempt, because its lease is running out.
    const connecting = name === 'renew' ? undefined : this.reconnect(task)
    if (connecting !== undefined) await connecting
    const call = `holdfast.${name}_${PROTOCOL}($1)`
    const expression = name === 'time' ? withSchemaFlags(call) : call
    for (let attempt = 1; ; attempt++) {
      try {
        const preamble = this.#setIsolation + (this.#lastTimedOut ? this.#setLockTimeout : '')
        const invocation = { task, expression, argument, preamble }
        return await this.#run(task, () => this.#settings.invoke(invocation), options)
      } catch (error) {
        const state = sqlState((error as Error).cause)
        if (state === SERIALIZATION_FAILURE && this.#settings.isMultiStatement) {
          this.#setIsolation = READ_COMMITTED
        }
        if (RETRYABLE_STATE.test(state) && attempt < MAX_ATTEMPTS) {
          await sleep(this.#settings.clock, attempt * systemRandom.fraction())
          continue
        }
        // Batches are optional, so their absence must not start an upgrade.
        if (!MISSING_OBJECT.test(state) || attempt > 1 || name === 'batch') throw error
        await this.#installSchema(task)
      }
    }
  }

  query(task: PostgresTask, text: string): Promise<readonly PostgresRow[]> {
    return this.#run(task, () => this.#settings.query(text, []))
  }

  /** Resolves to `false` if the upgrade is left to the operator. */
  async upgradeSchema(task: PostgresTask): Promise<boolean> {
    if ((await this.query(task, IS_PUBLISHED)).length > 0) return false
    await this.#installSchema(task)
    return true
  }

  async #installSchema(trigger: PostgresTask): Promise<void> {
    // The error that revealed the missing schema also closed its connection.
    await this.reconnect(trigger)
    const { query, commandTimeoutMs, connectTimeoutMs } = this.#settings
    // Sending the schema takes several round trips, so it counts as part of connecting.
    const limitMs = Math.max(
      commandTimeoutMs,
      trigger.operation === 'connect' ? connectTimeoutMs : 0,
    )
    // Calls for different locks share one installation, so its error names no lock.
    const task = { operation: 'install', lock: undefined }
    const install = () => query(this.#setLockTimeout + postgresSchema(), [], limitMs)
    this.#installing ??= this.#run(task, install, { limitMs }).finally(() => {
      this.#installing = undefined
    })
    await this.#installing
  }

  close(): void {
    this.#closed = true
    clearTimeout(this.#graceTimer)
    // A closing pool may never reply, and pending timeouts would keep the process running.
    for (const fail of this.#pending) fail(undefined)
  }

  /** Runs one statement. Rejects with `EngineError` if it fails or times out. */
  #run<T>(task: PostgresTask, send: () => Promise<T>, options?: ReplyOptions<T>): Promise<T> {
    const limitMs = options?.limitMs ?? this.#settings.commandTimeoutMs
    const timeoutMs = Math.min(limitMs, options?.timeoutMs ?? limitMs)
    const sentAt = responsiveNow(systemClock)
    let delayMs = this.#poolDelay.estimateMs(sentAt)
    // Hot path: one promise covers the reply, the timeout and close().
    const result = new Promise<T>((resolve, reject) => {
      if (this.#closed) return reject(closedError(task.lock))
      let hasFailed = false
      const fail = (error: unknown): void => {
        // A connection may break long after its statement timed out.
        if (hasFailed) return
        hasFailed = true
        timer.cancel()
        this.#pending.delete(fail)
        reject(this.#handleFailure(task, error))
      }
      const onTimeout = (): void => {
        // A late reply to an earlier statement may have revealed a longer queue.
        const extraMs = this.#poolDelay.estimateMs(responsiveNow(systemClock)) - delayMs
        if (extraMs > 0) {
          delayMs += extraMs
          timer = startTimeout(systemClock, onTimeout, extraMs, true)
          return
        }
        this.#lastTimedOut = true
        this.#connectDeadline ??= sentAt + this.#settings.connectTimeoutMs
        const problem =
          `there was no reply within ${Math.ceil(timeoutMs + delayMs)} ms: the server is ` +
          "slow or unreachable, or all of the client's connections are in use"
        fail(transientError(task, 'unknown', problem))
      }
      let timer = statementTimeout(onTimeout, timeoutMs + delayMs, sentAt)
      this.#pending.add(fail)
      traffic.commands += 1
      send().then((reply) => {
        timer.cancel()
        this.#pending.delete(fail)
        this.#lastTimedOut = false
        this.#connectDeadline ??= Number.NEGATIVE_INFINITY
        this.#poolDelay.record(sentAt, responsiveNow(systemClock), timeoutMs)
        if (hasFailed) options?.onLate?.(reply)
        else resolve(reply)
      }, fail)
    })
    if (isLogging) void logCommand({ engine: 'postgres', ...task }, result)
    return result
  }

  #handleFailure(task: PostgresTask, error: unknown): Error {
    if (this.#closed) return closedError(task.lock)
    clearTimeout(this.#graceTimer)
    this.#graceTimer = setTimeout(() => {}, RETRY_GRACE_MS)
    return error instanceof EngineError ? error : toEngineError(task, error)
  }
}

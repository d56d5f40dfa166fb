import { type AcquireOptions, EngineError, type Holdfast, ReplicaError } from '../../index.ts'
import { duration } from '../terminal/text.ts'
import type { RunOptions } from './options.ts'
import type { Session } from './session.ts'
import { QueueReporter } from './wait-reporters.ts'

interface LockRequest extends RunOptions {
  /** The exit code to report if the lock is not granted. */
  readonly refusedCode: number
  /** If set, a refusal is logged only with `--verbose`. */
  readonly expectsRefusal?: boolean
}

/** A shorter timeout could expire before the engine's first reply. */
const ROUND_TRIP_MS = 500

/** Calls `acquire` and logs its progress. Resolves to `undefined` if it times out. */
export async function acquireLease<L>(
  { holdfast, signals, logger, outages, env }: Session,
  request: LockRequest,
  acquire: (options: AcquireOptions) => Promise<L>,
): Promise<L | undefined> {
  const { name: lock, timeoutMs, ttlMs, minHoldMs, label } = request
  // The time spent connecting counts against --wait.
  const remainingMs = Math.ceil(request.deadline - performance.now())
  const waitMs = timeoutMs && Math.max(remainingMs, Math.min(timeoutMs, ROUND_TRIP_MS))
  const queue = new QueueReporter(logger, lock, env)
  const subscriptions = [
    holdfast.on('waiting', ({ ahead, occupant }) => {
      outages.onReply()
      queue.update(ahead, occupant)
    }),
    holdfast.on('stalled', ({ error }) => outages.onFailure(error)),
    holdfast.on('resumed', () => outages.onReply()),
  ]
  const startedAt = performance.now()
  try {
    const lease = await tryAtLeastOnce(waitMs, (limitMs) => {
      return acquire({
        signal: signals.abortSignal,
        ttlMs,
        lockDelayMs: effectiveLockDelayMs(holdfast, request),
        minHoldMs,
        throughOutages: true,
        ...(limitMs === undefined ? {} : { timeoutMs: limitMs }),
        ...(label === undefined ? {} : { label }),
      })
    })
    outages.onSuccess()
    const waitedMs = Math.round(performance.now() - startedAt)
    const message = `lock ${JSON.stringify(lock)}: granted after ${duration(waitedMs)}.`
    logger.verbose('granted', message, { lock, waitedMs })
    return lease
  } catch (error) {
    if (!isTimeout(error)) throw error
    // Drop the last sentence, which is advice for API users, and show the original --wait.
    const outcome = timeoutMs ? `was not granted within ${duration(timeoutMs)}` : 'is taken'
    const message = error.message
      .replace(/^Lock/, 'lock')
      .replace(/\. [^.]*\.$/, '.')
      .replace(/was not granted within \d+ ms/, outcome)
    const fields = { lock, exitCode: request.refusedCode }
    if (request.expectsRefusal) logger.verbose('refused', message, fields)
    else logger.info('refused', message, fields)
    return undefined
  } finally {
    for (const unsubscribe of subscriptions) unsubscribe()
    queue.close()
    outages.cancelPending()
  }
}

/**
 * SQLite frees a lock as soon as its holder dies. The lock delay then has to give the watchdog time
 * to stop the command: the grace period, plus a second to start.
 */
function effectiveLockDelayMs({ engine }: Holdfast, { lockDelayMs, graceMs }: RunOptions): number {
  return engine.name === 'sqlite' ? Math.max(lockDelayMs, graceMs + 1000) : lockDelayMs
}

function isTimeout(error: unknown): error is Error {
  return (error as { code?: unknown }).code === 'HOLDFAST_ACQUIRE_TIMEOUT'
}

/** Precedes a very short wait with a non-blocking attempt, so that a free lock is not missed. */
async function tryAtLeastOnce<L>(
  timeoutMs: number | undefined,
  acquire: (timeoutMs: number | undefined) => Promise<L>,
): Promise<L> {
  if (!timeoutMs || timeoutMs >= ROUND_TRIP_MS) return await acquire(timeoutMs)
  try {
    return await acquire(0)
  } catch (firstError) {
    if (!isTimeout(firstError)) throw firstError
    return await acquire(timeoutMs).catch((error: unknown) => {
      // With no reply, the lock was last known to be taken. A ReplicaError means it became free.
      const hadNoReply = error instanceof EngineError && !(error instanceof ReplicaError)
      throw hadNoReply ? firstError : error
    })
  }
}

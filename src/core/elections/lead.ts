/**
 * The loop of `Election.lead`. A campaign waits until this process is elected, and the work then
 * runs for one term. If either fails or the term is lost, the loop campaigns again.
 */
import { runAndRelease } from '../acquire/run.ts'
import { sleep, type Timer } from '../contract/clock.ts'
import { LeaseLostError } from '../contract/errors.ts'
import { isPermanent } from '../contract/failures.ts'
import { NonRetryableError } from '../contract/non-retryable.ts'
import { onInterruption } from '../lease/interruption.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { backoffMs, withJitter } from '../timing/backoff.ts'
import { anySignal, onAbort } from '../util/abort.ts'
import { liveController } from '../util/live-signal.ts'
import { FailureSeries, LASTING_MS } from '../warnings/failure-series.ts'
import { AbandonedError, reportElectionFailure, reportLeaderFailure } from './errors.ts'
import type { Leadership } from './leadership.ts'

/** Backoff limits between failed campaigns, before jitter. */
const MIN_RETRY_MS = 500
const MAX_RETRY_MS = 2000
/** The limit after failures of the work. A healthy candidate leads in the meantime. */
const MAX_WORK_RETRY_MS = 10_000

/** The properties by which an HTTP client's error shows that a signal cancelled the request. */
interface ClientError {
  readonly name?: unknown
  readonly code?: unknown
  /** Set by axios. */
  readonly config?: { readonly signal?: { readonly reason?: Error } }
}

/** One term as the leader. */
export interface Term {
  /**
   * Aborts if leadership is lost, the work throws and is retried, the `signal` of `lead` aborts, or
   * the Holdfast closes. With `abortOnRelease`, it also aborts when the leader resigns.
   */
  readonly signal: AbortSignal
  /** The fencing token, larger than that of every earlier term. */
  readonly fence: number
  /** The lease of this term, for example for `guard`. */
  readonly lease: Leadership
}

interface Candidate<T> {
  readonly name: string
  readonly signal: AbortSignal | undefined
  readonly work: (term: Term) => T | PromiseLike<T>
  /** Waits through outages, and calls `start` under a valid lease. */
  readonly campaign: (signal: AbortSignal, start: (lease: Leadership) => Promise<T>) => Promise<T>
}

/**
 * Resolves to the work's result, or to `undefined` if the caller's signal or a shutdown interrupts
 * it. It rejects if the work fails during that stop or with `NonRetryableError`, or if a campaign
 * fails permanently.
 */
export async function lead<T>(
  runtime: Runtime,
  { name, signal, work, campaign }: Candidate<T>,
): Promise<T | undefined> {
  const { brake, clock, stopping } = runtime
  const { isLooping } = brake
  const [stop, dispose] = anySignal(signal ? [signal, stopping] : [stopping])
  const setbacks = new Setbacks(runtime, name)
  try {
    runtime.assertOpen(name)
    while (!stop.aborted) {
      // It stays unset if the campaign fails before this process is elected.
      let term: Leadership | undefined
      // It is set if the work fails while it leads, and another term is to follow.
      let retryMs: number | undefined
      const startedAt = clock.now()
      try {
        return await campaign(stop, (lease) => {
          term = lease
          setbacks.resetBackoff()
          const onError = (error: unknown): void => {
            // No later term can repair a failed final flush, so the caller receives its error.
            if (stop.aborted || lease.state === 'lost' || error instanceof NonRetryableError) return
            // First, because the abort crashes a program whose stream or child has no listener.
            retryMs = setbacks.addFailedWork(lease, error)
            abortFailedTerm(lease)
          }
          const serving = (): Promise<T> => serve(runtime, lease, { stop, work, onError })
          return runAndRelease(runtime, lease, [lease], serving)
        })
      } catch (error) {
        if (retryMs !== undefined) {
          await sleep(clock, retryMs, stop).catch(() => undefined)
          continue
        }
        // The error only reports the stop that the caller or a shutdown has asked for.
        if (stop.aborted && (term === undefined || isInterruption(error, stop))) break
        if (term === undefined) {
          // The campaign has failed. An outage passes, but a wrong option or permission does not.
          if (isPermanent(error)) throw error
          const delayMs = setbacks.addFailedCampaign(error, startedAt)
          await sleep(clock, delayMs, stop).catch(() => undefined)
          continue
        }
        const loss = term.keepAlive.lossAt(clock.now())
        if (loss === undefined || error instanceof NonRetryableError) throw error
        setbacks.addLostTerm(term, loss, error, startedAt)
      }
    }
    return undefined
  } finally {
    dispose()
    // After a stop, this call returns without I/O. A caller that repeats it in a loop would block
    // the event loop, so `brake` makes such a caller wait for a turn of the event loop.
    if (stop.aborted) await brake.onRefusal(isLooping)
  }
}

/**
 * Reports the failures that `lead` retries, because its caller never receives them. Consecutive
 * failures form a series, which is also reported as an outage once it has lasted for `LASTING_MS`.
 */
class Setbacks {
  readonly #runtime: Runtime
  readonly #name: string
  #failedCampaigns = 0
  /** The consecutive terms whose work has failed. It also identifies them as one incident. */
  #failedTerms = { count: 0 }
  #series: FailureSeries | undefined

  constructor(runtime: Runtime, name: string) {
    this.#runtime = runtime
    this.#name = name
  }

  resetBackoff(): void {
    this.#failedCampaigns = 0
  }

  /** Reports a campaign that began at `startedAt`, and returns the delay before the next one. */
  addFailedCampaign(error: unknown, startedAt: number): number {
    const { clock, random } = this.#runtime
    // A long campaign has waited normally, or has reported its own outage. Counting that time
    // would report a single new failure as an outage.
    const series = this.#seriesAfter(clock.now() - startedAt >= LASTING_MS)
    reportElectionFailure(this.#runtime, 'lead', this.#name, error, series)
    series.add(this.#name, error)
    return withJitter(backoffMs(this.#failedCampaigns++, MIN_RETRY_MS, MAX_RETRY_MS), random)
  }

  /** Reports an error of the work, and returns the delay before the next campaign. */
  addFailedWork({ keepAlive }: Leadership, error: unknown): number {
    const { clock, random } = this.#runtime
    // Being elected proves nothing about the work. Only a term that has lasted does.
    if (clock.now() - keepAlive.grantedAt >= LASTING_MS) this.#failedTerms = { count: 0 }
    reportLeaderFailure(this.#runtime, this.#name, error, this.#failedTerms)
    return withJitter(backoffMs(this.#failedTerms.count++, MIN_RETRY_MS, MAX_WORK_RETRY_MS), random)
  }

  /** Reports a term that ended with `loss`. Its work threw `error`, which may only restate that. */
  addLostTerm(term: Leadership, loss: Error, error: unknown, startedAt: number): void {
    const name = this.#name
    // A long campaign or a renewal shows that the earlier failures have ended.
    const wasHealthy = term.keepAlive.grantedAt - startedAt >= LASTING_MS || wasRenewed(term)
    const series = this.#seriesAfter(wasHealthy)
    if (!isInterruption(error, term.signal)) this.addFailedWork(term, error)
    // The cause of a loss is the error of its renewals. If the server grants every term but fails
    // every renewal, only this series shows the outage. A loss without a cause, such as a forced
    // release, is not a failure of the server.
    if (loss.cause === undefined) this.#series = undefined
    else series.add(name, loss.cause)
  }

  /** The series to which a failure belongs. After a healthy time, that is a new one. */
  #seriesAfter(wasHealthy: boolean): FailureSeries {
    if (wasHealthy || !this.#series) this.#series = new FailureSeries(this.#runtime, 'Acquiring')
    return this.#series
  }
}

/** Loops that failed work has left behind must not run beside every later leader. */
function abortFailedTerm({ keepAlive, name, fence }: Leadership): void {
  // With `true`, the release aborts the signal.
  if (keepAlive.abortOnRelease !== undefined) return
  const reason = new LeaseLostError(name, fence, 'released')
  reason.message += ' The signal aborted because the function of lead() threw.'
  keepAlive.abortSignal(reason)
}

interface Service<T> extends Pick<Candidate<T>, 'work'> {
  readonly stop: AbortSignal
  /** Receives an error of the work, while its signal still follows the lease. */
  readonly onError: (error: unknown) => void
}

/** Runs the work for one term. If the lease ends first, it waits for the work for one more TTL. */
async function serve<T>(
  { clock, events }: Runtime,
  lease: Leadership,
  { stop, work, onError }: Service<T>,
): Promise<T> {
  stop.throwIfAborted()
  // The work's signal follows both `stop` and the lease. Reading it also checks the lease's
  // deadline, because work that blocks the event loop would otherwise miss the expiry.
  const controller = liveController(
    (isAssertion) => stop.aborted || lease.keepAlive.onSignalRead(isAssertion),
  )
  const follow = (source: AbortSignal): (() => void) =>
    onAbort(source, () => lease.keepAlive.notify(() => controller.abort(source.reason)))
  const subscriptions = [follow(stop)]
  const unfollowLease = follow(lease.signal)
  // With `abortOnRelease`, the work's signal must abort at the release, which comes after this
  // function has returned. That subscription is therefore not among those that end below.
  if (lease.keepAlive.abortOnRelease !== true) subscriptions.push(unfollowLease)
  let timer: Timer | undefined
  try {
    return await new Promise<T>((resolve, reject) => {
      // If the work ignores the end of its term and hangs, this process would never campaign
      // again. A timer therefore abandons the work.
      const { name, ttlMs } = lease.keepAlive.entry
      const abandon = (): void => {
        const error = new AbandonedError(name, ttlMs, lease.signal.reason)
        if (lease.state === 'lost') return reject(error)
        // After `close`, which has its own warning, this is a normal end of `lead`.
        events.emit('error', { name, error })
        reject(lease.signal.reason as Error)
      }
      const onEnd = (): void => {
        timer = clock.setTimer(abandon, ttlMs)
      }
      subscriptions.push(onInterruption(lease.signal, onEnd))
      const term = { signal: controller.signal, fence: lease.fence, lease }
      Promise.resolve(work(term)).then(resolve, reject)
    })
  } catch (error) {
    onError(error)
    throw error
  } finally {
    timer?.cancel()
    for (const unsubscribe of subscriptions) unsubscribe()
  }
}

function wasRenewed({ keepAlive }: Leadership): boolean {
  return keepAlive.deadline > keepAlive.grantedAt + keepAlive.entry.ttlMs
}

/** Whether the work threw `error` only because the signal aborted, so that it is not a failure. */
function isInterruption(error: unknown, { reason }: AbortSignal): boolean {
  if (error === reason || error instanceof LeaseLostError) return true
  const { name, code, config } = Object(error) as ClientError
  // axios throws `ERR_CANCELED` instead of the signal's reason. It does so even if the signal was
  // the request's own timeout, which is a real failure, so the reason has to be checked.
  if (code === 'ERR_CANCELED') {
    const cause = config?.signal?.reason
    return cause === reason || cause?.name !== 'TimeoutError'
  }
  return name === 'AbortError' || code === 'HOLDFAST_CLOSED'
}

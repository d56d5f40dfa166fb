import type { Request } from '../backpressure/request-limiter.ts'
import type { Claim, EntryStatus, QueueEntry } from '../contract/engine.ts'
import { EngineError, type EngineFailure } from '../contract/errors.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { blockedTotal } from '../timing/timeout.ts'

export interface ClaimListener {
  readonly entry: QueueEntry
  /** Retries end at this time at the latest. */
  readonly deadline: number
  readonly throughOutages: boolean
  /** `blockedMs` is how long the event loop was blocked since the request was sent. */
  onReply(status: EntryStatus, now: number, blockedMs: number): void
  /** One attempt failed. It is not an outcome. */
  onFailure(error: EngineError): void
  fail(reason: Error): void
}

/** The `claiming` phase: one `Engine.acquire` call, with its retries. */
export class PendingClaim implements Request<EntryStatus, void> {
  readonly name = 'claiming'
  readonly operation = 'acquire'
  readonly lock: string
  readonly sentAt: number
  /** The clock's total of blocked time at `sentAt`. */
  readonly blockedBefore: number
  /** Whether a cancelled call of this process may still have an entry for the lock. */
  followsCancellation = false
  /** The last failure with an unknown outcome. */
  ambiguousFailure: EngineError | undefined
  mayBeStored = false
  /** Whether it is being retried, within the limits of its caller. */
  hasFailed = false
  readonly #runtime: Runtime
  readonly #entry: QueueEntry
  readonly #listener: ClaimListener
  #claim!: Claim
  #retryForMs = 0
  #startedAt: number | undefined
  #state: 'pending' | 'cancelled' | 'done' = 'pending'
  #done: Promise<void> | undefined

  constructor(runtime: Runtime, listener: ClaimListener, now: number) {
    this.#runtime = runtime
    this.#entry = listener.entry
    this.lock = listener.entry.name
    this.#listener = listener
    this.sentAt = now
    this.blockedBefore = blockedTotal(runtime.clock, now)
  }

  /** See `ThrottledRequests.retry` for `startedAt`, which defaults to the time of this call. */
  send(claim: Claim, retryForMs: number, startedAt: number | undefined): void {
    this.#claim = claim
    this.#retryForMs = retryForMs
    this.#startedAt = startedAt
    this.#done = this.#runtime.requests.limiterFor(this.lock).submit(this)
  }

  call(): Promise<EntryStatus> {
    const { engine } = this.#runtime
    if (this.#state === 'pending') return engine.acquire(this.#claim)
    throw acquireError(engine, this.lock, 'the call ended before it was sent', { outcome: 'none' })
  }

  onError(firstError: unknown): Promise<void> {
    this.hasFailed = true
    const { deadline, throughOutages } = this.#listener
    const startedAt = this.#startedAt ?? this.sentAt - this.blockedBefore
    return this.#runtime.requests
      .retry(firstError, () => this.call(), startedAt, {
        operation: this.operation,
        lock: this.lock,
        deadline,
        retryForMs: throughOutages ? Number.POSITIVE_INFINITY : this.#retryForMs,
        onFailure: (failure) => this.#onFailure(failure),
      })
      .then(
        (status) => this.onReply(status),
        (error: unknown) => this.#fail(error as Error),
      )
  }

  /** Removes the entry, but only after the reply, because a release must not overtake its claim. */
  cancel(): void {
    if (this.#state === 'done') return this.#cleanUp()
    this.#state = 'cancelled'
    if (this.#done !== undefined) this.#runtime.background.add(this.#entry.name, this.#done)
  }

  onReply(status: EntryStatus, now: number = this.#runtime.clock.now()): void {
    const { clock } = this.#runtime
    try {
      this.mayBeStored = status.state !== 'absent'
      if (this.#state === 'cancelled') return this.#cleanUp()
      this.#state = 'done'
      this.#listener.onReply(status, now, blockedTotal(clock, now) - this.blockedBefore)
    } catch (error) {
      // A custom engine may reply with anything.
      this.#fail(error as Error)
    }
  }

  #onFailure(error: EngineError): void {
    if (error.outcome === 'unknown') {
      this.ambiguousFailure = error
      this.mayBeStored = true
    }
    this.#listener.onFailure(error)
  }

  #fail(error: Error): void {
    if (this.#state === 'cancelled') return this.#cleanUp()
    this.#state = 'done'
    this.#listener.fail(this.#overallError(error))
  }

  /** Keeps the outcome `unknown` if an earlier attempt may have run, even if the last did not. */
  #overallError(error: Error): Error {
    const ambiguous = this.ambiguousFailure
    if (!ambiguous || !(error instanceof EngineError) || error.outcome === 'unknown') return error
    // Prefer a specific error: a QuorumError carries the votes of the nodes.
    if (ambiguous.code !== 'HOLDFAST_ENGINE_FAILED') return ambiguous
    const detail = error.message.replace(/\.$/, '')
    const problem = `earlier requests received no reply, and the last one failed (${detail})`
    const failure = { transient: error.transient, category: error.category, cause: error }
    return acquireError(this.#runtime.engine, this.#entry.name, problem, failure)
  }

  #cleanUp(): void {
    if (this.mayBeStored) this.#runtime.releaseInBackground(this.#entry, { force: true })
  }
}

/** An error of the core's own making. By default, it is permanent and its outcome is unknown. */
export function acquireError(
  { name: engine }: { readonly name: string },
  lock: string,
  problem: string,
  failure?: Partial<EngineFailure>,
): EngineError {
  const defaults = { operation: 'acquire', outcome: 'unknown', transient: false } as const
  return new EngineError({ ...defaults, engine, lock, problem, ...failure })
}

import { setTimeout as sleep } from 'node:timers/promises'
import { type LeaseTerms, now } from '../history.ts'
import { describeError, log } from './log.ts'

/** What a holder knows about its lease. */
export interface Held {
  readonly held: boolean
  readonly remainingMs?: number
  readonly signal?: AbortSignal
  readonly fence?: number
  readonly fences?: ReadonlyMap<string, number>
}

/** The state of the process that its calls share. */
export interface Shared {
  readonly stopping: AbortSignal
  /** Until this time, work that has a `maxHoldMs` hangs. */
  hangsUntil: number
  reportProgress(workload: string): void
}

/** Records one operation and its leases. */
export class Call {
  readonly id: string
  readonly lock: string
  /** Resolves if the work hangs, after which the caller no longer waits for the call. */
  readonly abandoned: Promise<undefined>
  /** What counts as progress of the workload. */
  progress: 'grant or success' | 'success' | 'holding' | 'nothing' = 'grant or success'
  readonly #workload: string
  readonly #shared: Shared
  #abandon: (value: undefined) => void = () => {}
  #refusal: string | undefined
  #isConfirmed = false
  #mostRemainingMs: number | undefined

  constructor(id: string, workload: string, lock: string, shared: Shared) {
    this.id = id
    this.lock = lock
    this.#workload = workload
    this.#shared = shared
    this.abandoned = new Promise((resolve) => {
      this.#abandon = resolve
    })
  }

  /** Reports that the lock was not granted. `null` from `tryAcquire` gives no reason. */
  refuse(reason: string = 'unavailable'): undefined {
    this.#refusal = reason
  }

  /** Works for `ms`, or until a loss or shutdown. Resolves to whether the lease is still valid. */
  async hold(lease: Held, terms: LeaseTerms, ms: number): Promise<boolean> {
    const { id } = this
    // The time is read first, so a lease that is valid afterwards was valid then.
    const startedAt = now()
    if (!lease.held) {
      const isExpired =
        (lease.signal?.reason as { reason?: string } | undefined)?.reason === 'expired'
      if (isExpired && terms.ttlMs >= 2000) {
        log({ type: 'note', note: { type: 'late start', data: { id, lock: this.lock } } })
      }
      return false
    }
    for (const [lock, fence] of lease.fences ?? [[this.lock, lease.fence ?? 0]]) {
      log({ type: 'granted', id, lock, fence, terms }, startedAt)
    }
    this.#mostRemainingMs = lease.remainingMs
    if (this.progress === 'grant or success') this.#shared.reportProgress(this.#workload)
    const hangs = terms.maxHoldMs !== undefined && startedAt < this.#shared.hangsUntil
    if (hangs) log({ type: 'hung', id })
    // An overlap at the expiry of a lease can be brief.
    const stepMs = terms.renew === false ? 25 : 200
    let isHeld: boolean
    do {
      await sleep(Math.max(1, Math.min(stepMs, hangs ? stepMs : startedAt + ms - now())))
      isHeld = this.check(lease)
      if (isHeld && this.progress === 'holding') this.#shared.reportProgress(this.#workload)
    } while (isHeld && (hangs || (now() < startedAt + ms && !this.#shared.stopping.aborted)))
    if (!hangs) return isHeld
    this.#abandon(undefined)
    return await new Promise(() => {})
  }

  /** Records whether the lease is valid now. */
  check(lease: Held): boolean {
    const at = now()
    if (lease.held) {
      log({ type: 'held', id: this.id }, at)
      if (lease.remainingMs !== undefined) {
        this.#mostRemainingMs = Math.max(this.#mostRemainingMs ?? 0, lease.remainingMs)
      }
      return true
    }
    const { aborted = true, reason } = lease.signal ?? {}
    const why = (reason as { reason?: string } | undefined)?.reason ?? describeError(reason).code
    const mostRemainingMs = this.#mostRemainingMs
    log({ type: 'lost', id: this.id, reason: why, isSignalled: aborted, mostRemainingMs })
    return false
  }

  /** Records that a lease of another process was valid at this time. */
  confirm(fence: number, terms: LeaseTerms, at: number): void {
    const { id, lock } = this
    log(this.#isConfirmed ? { type: 'held', id } : { type: 'granted', id, lock, fence, terms }, at)
    this.#isConfirmed = true
  }

  /** An output of `false` means that no work was done. */
  succeed(output: unknown): void {
    const refusal = this.#refusal
    log({ type: 'end', id: this.id, output, ...(refusal && { refusal }) })
    const counts = refusal === undefined && output !== false && this.progress !== 'nothing'
    if (counts) this.#shared.reportProgress(this.#workload)
  }

  fail(cause: unknown): void {
    const error = describeError(cause)
    if (error.code !== 'HOLDFAST_ACQUIRE_TIMEOUT') return log({ type: 'end', id: this.id, error })
    const { recovery } = cause as { recovery?: unknown }
    log({ type: 'end', id: this.id, refusal: recovery ? 'recovering' : 'timeout' })
  }
}

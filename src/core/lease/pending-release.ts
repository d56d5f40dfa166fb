import type { Request } from '../backpressure/request-limiter.ts'
import type { QueueEntry, ReleaseOptions } from '../contract/engine.ts'
import { responsiveNow } from '../timing/timeout.ts'
import type { LeaseHost } from './host.ts'

type Host = Pick<LeaseHost<unknown>, 'clock' | 'engine' | 'requests' | 'releaseInBackground'>

export interface ReleaseListener {
  /** Returns the result of the release, which began at `endedAt`. */
  onReleaseReply(existed: boolean, endedAt: number): boolean
  /** The retries have run out, and continue in the background. */
  onReleaseFailure(error: unknown): void
}

/** The `Engine.release` call of a lease, with its retries until `deadline`. */
export class PendingRelease implements Request<boolean, boolean> {
  readonly operation = 'release'
  readonly lock: string
  readonly #host: Host
  readonly #listener: ReleaseListener
  readonly #entry: QueueEntry
  readonly #options: ReleaseOptions | undefined
  readonly #deadline: number
  readonly #endedAt: number
  /** The same time on the `responsiveNow` scale. */
  readonly #startedAt: number

  constructor(
    host: Host,
    listener: ReleaseListener,
    entry: QueueEntry,
    options: ReleaseOptions | undefined,
    deadline: number,
    now: number,
  ) {
    this.lock = entry.name
    this.#host = host
    this.#listener = listener
    this.#entry = entry
    this.#options = options
    this.#deadline = deadline
    this.#endedAt = now
    this.#startedAt = responsiveNow(host.clock, now)
  }

  send(): Promise<boolean> {
    return this.#host.requests.limiterFor(this.lock).submit(this)
  }

  call(): Promise<boolean> {
    return this.#host.engine.release(this.#entry, this.#options)
  }

  onReply(existed: boolean): boolean {
    return this.#listener.onReleaseReply(existed, this.#endedAt)
  }

  onError(firstError: unknown): Promise<boolean> {
    const host = this.#host
    const options = { operation: this.operation, lock: this.lock, deadline: this.#deadline }
    return host.requests
      .retryRelease(firstError, () => this.call(), this.#startedAt, options)
      .then(
        (existed) => this.onReply(existed),
        (error: unknown) => {
          host.releaseInBackground(this.#entry, this.#options)
          this.#listener.onReleaseFailure(error)
          throw error
        },
      )
  }
}

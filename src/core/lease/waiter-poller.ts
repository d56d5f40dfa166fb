import type { Timer } from '../contract/clock.ts'
import type { Engine, QueueEntry } from '../contract/engine.ts'
import type { WaiterListener } from '../options/options.ts'
import { FailureSeries, type SeriesHost } from '../warnings/failure-series.ts'

/** The time between polls. Each renewal adds one. */
const POLL_MS = 1000

/** Keeps thousands of polls from delaying renewals. */
const MAX_IN_FLIGHT = 8

interface WatchedLease {
  readonly entry: QueueEntry
  readonly onWaiter: WaiterListener | undefined
  readonly remainingMs: number
  readonly hasLocalWaiters: boolean
  notify(listeners: () => void): void
}

interface PollerHost extends SeriesHost {
  readonly engine: Pick<Engine, 'inspect'>
}

/** An `onWaiter` callback. The leases of an `all` share one, so that it is called once. */
interface Subscription {
  listener: WaiterListener | undefined
}

/**
 * Calls `onWaiter`. It polls `Engine.inspect`, once per lock name, so it works with waiters of
 * any version, older schemas and custom engines, and costs other leases nothing.
 */
export class WaiterPoller {
  readonly #host: PollerHost
  readonly #watched = new Map<string, Map<Subscription, WatchedLease>>()
  /** The names to poll next, oldest first. */
  readonly #due = new Set<string>()
  #inFlight = 0
  #series: FailureSeries | undefined
  #nextRound: Timer | undefined
  #nextPoll: Timer | undefined

  constructor(host: PollerHost) {
    this.#host = host
  }

  /** Subscribes the `onWaiter` options of the leases of one call, whose work is about to start. */
  start(leases: readonly WatchedLease[]): void {
    let shared: Map<WaiterListener, Subscription> | undefined
    for (const lease of leases) {
      const listener = lease.onWaiter
      if (listener === undefined) continue
      shared ??= new Map()
      const subscription = shared.get(listener) ?? { listener }
      shared.set(listener, subscription)
      this.#watch(lease, subscription)
    }
  }

  /** Subscribes for the duration of a reentrant `run`. */
  async during<T>(
    lease: WatchedLease,
    listener: WaiterListener,
    work: () => Promise<T>,
  ): Promise<T> {
    const subscription: Subscription = { listener }
    this.#watch(lease, subscription)
    try {
      return await work()
    } finally {
      subscription.listener = undefined
    }
  }

  /** Queues a poll, if the name is watched. */
  request(name: string): void {
    if (!this.#watched.has(name)) return
    this.#due.add(name)
    this.#sendDue()
  }

  /** A call of this Holdfast has to wait, so the holder need not wait for the next round. */
  onLocalWaiter(name: string): void {
    if (this.#watched.has(name)) this.#pollSoon(name)
  }

  /** Polls immediately, if the name is watched. Never rejects. */
  poll(name: string): Promise<void> | undefined {
    const watches = this.#watched.get(name)
    if (watches === undefined) return undefined
    for (const [subscription, lease] of watches) {
      if (subscription.listener === undefined || lease.remainingMs === 0)
        watches.delete(subscription)
    }
    // A copy, because the reply may still list a later holder as a waiter.
    if (watches.size > 0) return this.#inspect(name, [...watches])
    this.#watched.delete(name)
    return undefined
  }

  close(): void {
    this.#nextRound?.cancel()
    this.#nextPoll?.cancel()
    this.#watched.clear()
  }

  #watch(lease: WatchedLease, subscription: Subscription): void {
    const { name } = lease.entry
    if (this.#watched.size === 0) this.#series = undefined
    const watches = this.#watched.get(name) ?? new Map<Subscription, WatchedLease>()
    this.#watched.set(name, watches.set(subscription, lease))
    this.#pollSoon(name)
    this.#scheduleRound()
  }

  /** Deferred, so that a caller has its lease before its callback can run. */
  #pollSoon(name: string): void {
    this.#due.add(name)
    this.#nextPoll ??= this.#host.clock.setTimer(() => {
      this.#nextPoll = undefined
      this.#sendDue()
    }, 0)
  }

  #scheduleRound(): void {
    this.#nextRound ??= this.#host.clock.setTimer(() => {
      this.#nextRound = undefined
      for (const name of this.#watched.keys()) this.request(name)
      if (this.#watched.size > 0) this.#scheduleRound()
    }, POLL_MS)
  }

  #sendDue(): void {
    for (const name of this.#due) {
      if (this.#inFlight >= MAX_IN_FLIGHT) return
      this.#due.delete(name)
      void this.poll(name)
    }
  }

  async #inspect(name: string, watches: readonly [Subscription, WatchedLease][]): Promise<void> {
    this.#inFlight += 1
    const isQueued = await this.#hasQueuedWaiter(name)
    this.#inFlight -= 1
    for (const [subscription, lease] of watches) {
      const { listener } = subscription
      if (listener === undefined || lease.remainingMs === 0) continue
      if (!isQueued && !lease.hasLocalWaiters) continue
      subscription.listener = undefined
      lease.notify(() => void this.#notify(listener, name))
    }
    this.#sendDue()
  }

  async #hasQueuedWaiter(name: string): Promise<boolean> {
    try {
      const state = await this.#host.engine.inspect(name)
      this.#series = undefined
      return (state?.waiting ?? 0) > 0
    } catch (error) {
      this.#series ??= new FailureSeries(this.#host, 'Observing')
      this.#series.add(name, error)
      return false
    }
  }

  async #notify(listener: WaiterListener, name: string): Promise<void> {
    try {
      await listener({ name })
    } catch (error) {
      this.#host.reportError(name, error)
    }
  }
}

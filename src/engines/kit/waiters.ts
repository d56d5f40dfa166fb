import type { Timer } from '../../core/contract/clock.ts'
import type { EntryStatus, Held, QueueEntry } from '../../core/contract/engine.ts'
import { ProcessRef } from '../../system/process-ref.ts'
import { Mailboxes } from '../shared/mailboxes.ts'
import type { EntryResult, ReplayedLock } from './replayed-lock.ts'
import type { Reading, StoreClient } from './store-client.ts'

const MAX_POLL_MS = 100
const MAX_NAMES_PER_POLL = 1000
/** A server may round its clock down to milliseconds. */
const CLOCK_RESOLUTION_MS = 1

interface Waiter {
  readonly entry: QueueEntry
  /** A poll may be stale. Only a grant with a larger token was made after the last reply. */
  readonly afterFence: number
}

interface PolledLock {
  /** By identity. */
  readonly waiters: Map<string, Waiter>
  /** The number of waiters ahead of the first one from this process. */
  ahead: number
  lastFence: number
  /** When this process saw the last grant, or started to wait. */
  changedAt: number
  checkedAt: number
}

/** Tracks this process's waiters, and polls their locks with one read for all of them. */
export class Waiters {
  readonly #client: StoreClient
  readonly #processRef = new ProcessRef()
  readonly #mailboxes = new Mailboxes((waits) => this.#processRef.set(waits > 0))
  readonly #locks = new Map<string, PolledLock>()
  #next: { readonly at: number; readonly timer: Timer } | 'polling' | 'closed' | undefined

  constructor(client: StoreClient) {
    this.#client = client
  }

  wait(entry: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    return this.#mailboxes.wait(entry, signal)
  }

  /** Records the reply to an acquire or renewal, and converts it for the caller. */
  onResult(entry: QueueEntry, { lastFence, ...status }: EntryResult, sentAt: number): EntryStatus {
    if (status.state === 'waiting') {
      const now = this.#client.clock.now()
      const fresh = { waiters: new Map(), ahead: 0, lastFence, changedAt: now, checkedAt: now }
      const polled = this.#locks.get(entry.name) ?? fresh
      this.#locks.set(entry.name, polled)
      polled.waiters.set(entry.identity, { entry, afterFence: lastFence })
      this.#mailboxes.markWaitingInOrder(entry)
      const lookMs = Math.min(status.lookMs, status.recovery?.remainingMs ?? entry.waitTtlMs)
      return { ...status, lookMs }
    }
    this.#stopPolling(entry)
    const held = status.state === 'held' ? toHeld(status, sentAt) : undefined
    this.#mailboxes.markSettled(entry, held)
    return held ?? (status as EntryStatus)
  }

  onRelease(entry: QueueEntry): void {
    this.#stopPolling(entry)
    this.#mailboxes.markReleased(entry)
  }

  /** Notifies the waiters whose status has changed in this state of their lock. */
  check(name: string, lock: ReplayedLock, reading: Omit<Reading, 'logs'>): void {
    const polled = this.#locks.get(name)
    if (polled === undefined) return
    polled.checkedAt = this.#client.clock.now()
    if (lock.lastFence !== polled.lastFence) polled.changedAt = polled.checkedAt
    polled.lastFence = lock.lastFence
    polled.ahead = Number.POSITIVE_INFINITY
    let first: QueueEntry | undefined
    for (const { entry, afterFence } of polled.waiters.values()) {
      const status = lock.statusOf(entry, reading)
      if (status.state !== 'waiting') {
        // A shortened grant is renewed first, so that every lease has its full TTL to survive on.
        const isUsable = status.state === 'held' && status.fence > afterFence && status.ttlMs > 0
        const isFull = entry.grantTtlMs >= entry.ttlMs
        this.#notify(entry, isUsable && isFull ? toHeld(status, reading.sentAt) : undefined)
      } else if (status.ahead < polled.ahead) {
        polled.ahead = status.ahead
        first = entry
      }
    }
    // Only an append applies expiry. One waiter's renewal does that for all.
    if (first !== undefined && lock.hasDueChange(reading)) this.#notify(first)
    this.#schedule(polled.checkedAt + intervalMs(polled))
  }

  close(): void {
    if (typeof this.#next === 'object') this.#next.timer.cancel()
    this.#next = 'closed'
    this.#mailboxes.close()
    this.#processRef.clear()
  }

  #notify(entry: QueueEntry, held?: Held): void {
    this.#stopPolling(entry)
    this.#mailboxes.notify(entry, held)
  }

  #stopPolling({ name, identity }: QueueEntry): void {
    const waiters = this.#locks.get(name)?.waiters
    if (waiters?.delete(identity) && waiters.size === 0) this.#locks.delete(name)
  }

  #schedule(at: number): void {
    if (this.#locks.size === 0 || typeof this.#next === 'string') return
    if (this.#next !== undefined && this.#next.at <= at) return
    this.#next?.timer.cancel()
    const { clock } = this.#client
    this.#next = { at, timer: clock.setTimer(() => void this.#poll(), at - clock.now()) }
  }

  async #poll(): Promise<void> {
    const { clock } = this.#client
    const startedAt = clock.now()
    this.#next = 'polling'
    // Locks that are half due join the read, so that their polls come to coincide.
    const due = [...this.#locks]
      .filter(([, polled]) => startedAt - polled.checkedAt >= intervalMs(polled) / 2)
      .sort(([, a], [, b]) => a.checkedAt - b.checkedAt)
      .slice(0, MAX_NAMES_PER_POLL)
    // After a failure, the waiters' own renewals report the cause.
    const pauseMs = await this.#read(due.map(([name]) => name)).then(
      () => clock.now() - startedAt,
      () => MAX_POLL_MS,
    )
    let at = Number.POSITIVE_INFINITY
    for (const polled of this.#locks.values()) {
      at = Math.min(at, polled.checkedAt + intervalMs(polled))
    }
    if (this.#next === 'polling') this.#next = undefined
    // Slow or large reads take at most half of the time.
    this.#schedule(Math.max(at, clock.now() + Math.min(pauseMs, MAX_POLL_MS)))
  }

  async #read(names: readonly string[]): Promise<void> {
    if (names.length === 0) return
    const reading = await this.#client.read({ operation: 'poll' }, names, false)
    for (const name of names) {
      try {
        const lock = this.#client.replay({ operation: 'poll', lock: name }, reading.logs.get(name))
        this.check(name, lock, reading)
      } catch {
        for (const { entry } of this.#locks.get(name)?.waiters.values() ?? []) this.#notify(entry)
      }
    }
  }
}

/** Polls are frequent near the front of a queue that moves, and slow down while it does not. */
function intervalMs({ ahead, changedAt, checkedAt }: PolledLock): number {
  return Math.min(MAX_POLL_MS, (ahead + 1) * Math.max(1, (checkedAt - changedAt) / 4))
}

function toHeld({ fence, ttlMs }: { fence: number; ttlMs: number }, sentAt: number): Held {
  return { state: 'held', fence, deadline: sentAt + ttlMs - CLOCK_RESOLUTION_MS }
}

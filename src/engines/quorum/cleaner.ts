import { type Clock, type Random, sleep } from '../../core/contract/clock.ts'
import type { EntryStatus, QueueEntry } from '../../core/contract/engine.ts'
import { closedError } from '../../core/contract/errors.ts'
import { RetryQueue, retry } from '../../core/timing/retry.ts'
import type { EntryRecord } from './records/entry-record.ts'
import type { Node } from './voting/node.ts'

/** How long retries continue after the entry would have expired by itself. */
const GRACE_MS = 5_000

/** Releases unwanted entries on individual nodes in the background. */
export class Cleaner {
  readonly #clock: Clock
  readonly #random: Random
  readonly #closeController = new AbortController()
  readonly #pending = new Set<Promise<unknown>>()
  /** One per node, so that an unreachable node does not delay retries on the others. */
  readonly #retryQueues = new WeakMap<Node, RetryQueue>()

  constructor(clock: Clock, random: Random) {
    this.#clock = clock
    this.#random = random
  }

  /**
   * Releases the entry once the request `after` has settled, with retries. Resolves to `true`
   * (confirmed) only if no try failed, because a failed one could still reach the node later.
   */
  release(node: Node, entry: QueueEntry, after?: Promise<EntryStatus>): Promise<boolean> {
    const releasing = this.#releaseWithRetries(node, entry, after)
    this.#pending.add(releasing)
    const onSettled = () => this.#pending.delete(releasing)
    releasing.then(onSettled, onSettled)
    return releasing
  }

  /** Removes an entry that is not a valid lease, so no minimum hold or lock delay applies. */
  rollBack(node: Node, record: EntryRecord, after?: Promise<EntryStatus>): void {
    const entry = { ...record.entry, minHoldMs: 0, lockDelayMs: 0 }
    record.addRollback(node, this.release(node, entry, after), this.#clock.now())
  }

  async #releaseWithRetries(
    node: Node,
    entry: QueueEntry,
    after: Promise<EntryStatus> | undefined,
  ): Promise<boolean> {
    if (after !== undefined) {
      const status = await after.catch(() => undefined)
      if (status?.state === 'absent') return true
    }
    const queue = this.#retryQueues.getOrInsertComputed(node, () => new RetryQueue())
    const until = this.#clock.now() + entry.ttlMs + entry.lockDelayMs + GRACE_MS
    let isConfirmed = true
    try {
      await retry(
        () => node.call((engine) => engine.release(entry)),
        {
          clock: this.#clock,
          random: this.#random,
          until: () => until,
          signal: this.#closeController.signal,
          queue,
        },
        () => {
          isConfirmed = false
        },
      )
      return isConfirmed
    } catch {
      return false
    }
  }

  /** Resolves when the releases that are pending now have ended. */
  async whenIdle(): Promise<void> {
    await Promise.all(this.#pending)
  }

  /** Waits up to `timeoutMs` for pending releases, then stops retrying. */
  async close(timeoutMs: number): Promise<void> {
    if (this.#pending.size > 0) {
      const timer = new AbortController()
      const timeout = sleep(this.#clock, timeoutMs, timer.signal).catch(() => undefined)
      await Promise.race([this.whenIdle(), timeout])
      timer.abort()
    }
    this.#closeController.abort(closedError())
  }
}

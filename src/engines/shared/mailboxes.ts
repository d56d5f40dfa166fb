import type { Held, QueueEntry, Waiting } from '../../core/contract/engine.ts'
import { closedError } from '../../core/contract/errors.ts'
import { LinkedList, type ListNode } from '../../core/util/linked-list.ts'
import { type HashNode, identityTable } from './hash-table.ts'

/**
 * The result of `Engine.wait` that makes the waiter poll: Holdfast calls `Engine.renew` to learn
 * the entry's real status. It grants nothing, so a spurious one only costs a request.
 */
export const POLL: Waiting = { state: 'waiting', ahead: 0, ticket: 0, lookMs: 0 }

/** A grant, or `POLL`. */
type Notification = Held | Waiting

/** Identifies a queue entry. Any `QueueEntry` or `Claim` will do. */
export type EntryKey = Pick<QueueEntry, 'name' | 'identity'>

/** A request and reply that left an entry waiting. */
export interface Exchange {
  /** `Clock.now()` just before the request was sent. */
  readonly sentAt: number
  /** The waiter's expiry time as the server stored it. Any unit: it is only tested for equality. */
  readonly aliveUntil: number
}

/**
 * A grant message. `aliveUntil` repeats the waiter's stored expiry time at the time of the grant.
 */
export interface PushedGrant {
  readonly fence: number
  readonly ttlMs: number
  readonly aliveUntil: number
}

interface PendingWait {
  readonly resolve: (notification: Notification) => void
  readonly reject: (reason: Error) => void
  readonly signal: AbortSignal
  readonly onAbort: () => void
}

const NO_WAITS: readonly PendingWait[] = []

/**
 * Exists while its entry is tracked (`list` is set) or a wait is pending. The latter lets a wait
 * survive a claim that is rejected and then retried.
 */
class Mailbox implements HashNode<Mailbox>, ListNode<Mailbox> {
  readonly name: string
  readonly identity: string
  unread: Notification | undefined
  waits: readonly PendingWait[] = NO_WAITS
  /** The notification channel that the server has stored for this waiter. */
  channel: string | undefined
  ticket: number | undefined
  /** The exchange that set the waiter's current expiry time. */
  exchange: Exchange | undefined
  /** A grant that matches no exchange yet; it may have overtaken the reply. */
  earlyGrant: PushedGrant | undefined
  /** `POLL` was delivered, and the result of the poll is not known yet. */
  isPolling = false
  hash = 0
  nextInBucket: Mailbox | undefined
  list: object | undefined
  previous: Mailbox | undefined
  next: Mailbox | undefined

  constructor({ name, identity }: EntryKey) {
    this.name = name
    this.identity = identity
  }

  get isWaiting(): boolean {
    return this.list !== undefined && this.exchange !== undefined && this.unread?.state !== 'held'
  }

  /** Whether the entry is tracked, with no notification unread or being acted on. */
  get isIdle(): boolean {
    return this.list !== undefined && !this.isPolling && this.unread === undefined
  }
}

/**
 * Implements `Engine.wait`. It buffers each waiter's notification until Holdfast asks for it, so
 * that one arriving between `acquire` and `wait` is not lost. Use one instance per engine:
 *
 * 1. Call `track` before sending a claim that may wait, and `beforePoll` before each renewal.
 * 2. Report each reply to `acquire` or `renew` with `markWaiting` or `markSettled`. If a claim
 *    failed and certainly had no effect, call `markRejected`.
 * 3. Pass the server's messages to `notifyGrant` or `notify`. After a reconnect, call `wakeAll`.
 * 4. Call `wait` from `Engine.wait`, `markReleased` from `Engine.release`, and `close` from
 *    `Engine.close`.
 *
 * @example
 * ```ts
 * const mailboxes = new Mailboxes()
 * // `server` is your client for the backend.
 * server.on('grant', (identity, grant) => mailboxes.notifyGrant(identity, grant))
 * server.on('reconnect', () => mailboxes.wakeAll())
 *
 * const engine: Pick<Engine, 'acquire' | 'wait' | 'release'> = {
 *   async acquire(claim) {
 *     if (claim.wait) mailboxes.track(claim)
 *     const sentAt = clock.now()
 *     const { status, aliveUntil } = await server.acquire(claim)
 *     if (status.state === 'waiting') mailboxes.markWaiting(claim, { sentAt, aliveUntil })
 *     else mailboxes.markSettled(claim, status.state === 'held' ? status : undefined)
 *     return status
 *   },
 *   wait: (entry, signal) => mailboxes.wait(entry, signal),
 *   release(entry, options) {
 *     mailboxes.markReleased(entry)
 *     return server.release(entry, options)
 *   },
 * }
 * ```
 */
export class Mailboxes {
  readonly #boxes = identityTable<Mailbox>()
  /** Oldest first. */
  readonly #tracked = new LinkedList<Mailbox>()
  readonly #onWaitsChange: (waits: number) => void
  #pendingWaits = 0
  #locksToWake = new Set<string>()
  #closed = false

  /** `onWaitsChange` receives each new value of `pendingWaits`, e.g. to keep the process alive. */
  constructor(onWaitsChange: (waits: number) => void = () => undefined) {
    this.#onWaitsChange = onWaitsChange
  }

  /** The number of `wait` calls that have not settled. */
  get pendingWaits(): number {
    return this.#pendingWaits
  }

  /** The number of entries that may still be notified. At 0 the engine can stop listening. */
  get trackedCount(): number {
    return this.#tracked.size
  }

  /**
   * Starts buffering notifications for an entry. Call it before sending the claim, because a
   * notification can overtake the reply.
   */
  track(entry: EntryKey): void {
    this.#track(this.#getOrCreate(entry))
  }

  /** Discards a buffered `POLL`, which the request about to be sent makes redundant. */
  beforePoll({ identity }: EntryKey): void {
    const box = this.#boxes.get(identity)
    if (box?.unread === POLL) box.unread = undefined
  }

  /**
   * Records that a tracked entry is waiting, and delivers a matching grant that overtook this
   * reply. `channel` is stored for `channelOf`.
   */
  markWaiting({ identity }: EntryKey, exchange: Exchange, channel?: string): void {
    const box = this.#boxes.get(identity)
    if (box === undefined) return
    this.#track(box)
    box.isPolling = false
    if (channel !== undefined) box.channel = channel
    // If the expiry is unchanged, a matching grant may predate this request: keep the earlier time.
    if (box.exchange?.aliveUntil !== exchange.aliveUntil) {
      // An unread grant from before this request has since expired or been released by force.
      if (box.exchange !== undefined && box.unread?.state === 'held') box.unread = POLL
      box.exchange = exchange
    }
    const held = verifyGrant(box.exchange, box.earlyGrant)
    if (held === undefined) return
    box.earlyGrant = undefined
    this.#deliver(box, held)
  }

  /**
   * Replaces `track` and `markWaiting` if replies and notifications always arrive in order, as in
   * an embedded database. Discards any buffered notification as stale.
   */
  markWaitingInOrder(entry: EntryKey): void {
    const box = this.#getOrCreate(entry)
    this.#track(box)
    box.isPolling = false
    box.unread = undefined
  }

  /**
   * Stops tracking an entry that is now held or absent. Pending waits resolve to `held`, if given.
   */
  markSettled({ identity }: EntryKey, held?: Held): void {
    const box = this.#boxes.get(identity)
    if (box === undefined) return
    this.#tracked.delete(box)
    box.unread = undefined
    if (held !== undefined) this.#resolveWaits(box, held)
    this.#deleteIfUnused(box)
  }

  /** Undoes `track` after a claim that had no effect, unless `markWaiting` was called before. */
  markRejected(entry: EntryKey): void {
    if (this.#boxes.get(entry.identity)?.exchange === undefined) this.markSettled(entry)
  }

  /** Stops tracking a released entry. Pending waits resolve to `POLL`. */
  markReleased({ identity }: EntryKey): void {
    const box = this.#boxes.get(identity)
    if (box === undefined) return
    this.#tracked.delete(box)
    box.unread = undefined
    this.#resolveWaits(box, POLL)
    this.#deleteIfUnused(box)
  }

  /**
   * Delivers `held`, or `POLL` without it. The grant is not verified, so use `notifyGrant` for
   * messages that can be delayed or duplicated. Unknown identities are ignored.
   */
  notify({ identity }: EntryKey, held?: Held): void {
    const box = this.#boxes.get(identity)
    if (box !== undefined) this.#deliver(box, held ?? POLL)
  }

  /** @internal Delivers the result of a batch poll, unless the entry has stopped waiting since. */
  notifyIfWaiting({ identity }: EntryKey, held?: Held): void {
    const box = this.#boxes.get(identity)
    if (box?.exchange !== undefined) this.#deliver(box, held ?? POLL)
  }

  /**
   * Delivers a grant message that may be late, duplicated or from a former primary. It counts only
   * if its `aliveUntil` matches the last `markWaiting`; otherwise the waiter gets `POLL`.
   */
  notifyGrant(identity: string, grant: PushedGrant): void {
    const box = this.#boxes.get(identity)
    if (box === undefined) return
    const held = verifyGrant(box.exchange, grant)
    if (held === undefined) box.earlyGrant = grant
    this.#deliver(box, held ?? POLL)
  }

  /** The channel last passed to `markWaiting` for this entry. */
  channelOf({ identity }: EntryKey): string | undefined {
    return this.#boxes.get(identity)?.channel
  }

  /** @internal Stores a tracked waiter's ticket for `ticketOf`. */
  setTicket({ identity }: EntryKey, ticket: number): void {
    const box = this.#boxes.get(identity)
    if (box !== undefined) box.ticket = ticket
  }

  /** @internal */
  ticketOf({ identity }: EntryKey): number | undefined {
    return this.#boxes.get(identity)?.ticket
  }

  /** @internal Whether the last reply left the entry waiting, and no grant has arrived since. */
  isWaiting({ identity }: EntryKey): boolean {
    return this.#boxes.get(identity)?.isWaiting === true
  }

  /** @internal The entries for which `isWaiting` is true. */
  waiters(): readonly EntryKey[] {
    return this.#tracked.toArray().filter((box) => box.isWaiting)
  }

  /** @internal The names of the locks that have an idle waiter. */
  locksWithIdleWaiters(): Iterable<string> {
    const { first, size } = this.#tracked
    // Most processes wait for one lock at a time.
    if (size === 1 && first?.isIdle === true) return [first.name]
    const names = new Set<string>()
    for (let box = first; box !== undefined; box = box.next) {
      if (box.isIdle) names.add(box.name)
    }
    return names
  }

  /** @internal Whether the entry is waiting, with no notification unread or being acted on. */
  isIdle({ identity }: EntryKey): boolean {
    return this.#boxes.get(identity)?.isIdle === true
  }

  /** @internal Makes the oldest idle waiter of a lock poll. */
  wakeFirst(name: string): void {
    for (let box = this.#tracked.first; box !== undefined; box = box.next) {
      if (box.isIdle && box.name === name) return this.#deliver(box, POLL)
    }
  }

  /** Makes every waiter poll, for when messages may have been lost. Buffered grants are kept. */
  wakeAll(): void {
    for (const box of this.#oldestFirst()) this.#deliver(box, POLL)
  }

  /**
   * @internal Like `wakeAll`, but discards buffered grants too, as is necessary after data loss.
   */
  reset(): void {
    for (const box of this.#oldestFirst()) {
      box.unread = undefined
      this.#deliver(box, POLL)
    }
  }

  /**
   * @internal Makes the waiters of one lock poll. A broken connection can cause thousands of these
   * calls at once, so they share one scan in a microtask.
   */
  wakeLock(lock: string): void {
    if (this.#locksToWake.size === 0) {
      void Promise.resolve().then(() => {
        const locks = this.#locksToWake
        this.#locksToWake = new Set()
        for (const box of this.#oldestFirst()) {
          if (locks.has(box.name)) this.#deliver(box, POLL)
        }
      })
    }
    this.#locksToWake.add(lock)
  }

  /** @internal Makes every waiter poll whose stored channel is out of date. */
  wakeMoved(channelFor: (entry: EntryKey) => string): void {
    for (const box of this.#oldestFirst()) {
      if (box.channel !== undefined && box.channel !== channelFor(box)) this.#deliver(box, POLL)
    }
  }

  /**
   * Resolves to the entry's buffered or next notification: a grant or `POLL`. Rejects with the
   * signal's reason, or with `HOLDFAST_CLOSED` after `close`.
   */
  wait(entry: EntryKey, signal: AbortSignal): Promise<Held | Waiting> {
    return new Promise((resolve, reject) => {
      if (signal.aborted) return reject(signal.reason as Error)
      if (this.#closed) return reject(closedError(entry.name))
      const box = this.#getOrCreate(entry)
      const notification = box.unread
      if (notification !== undefined) {
        box.unread = undefined
        box.isPolling = notification === POLL
        if (notification.state === 'held') this.#tracked.delete(box)
        this.#deleteIfUnused(box)
        return resolve(notification)
      }
      const onAbort = (): void => {
        box.waits = box.waits.filter((other) => other !== wait)
        this.#countWaits(-1)
        this.#deleteIfUnused(box)
        reject(signal.reason as Error)
      }
      const wait: PendingWait = { resolve, reject, signal, onAbort }
      signal.addEventListener('abort', onAbort, { once: true })
      box.waits = box.waits.length === 0 ? [wait] : [...box.waits, wait]
      this.#countWaits(1)
    })
  }

  /** Rejects all pending and future waits with `HOLDFAST_CLOSED`. */
  close(): void {
    this.#closed = true
    for (const box of this.#boxes.toArray()) {
      this.#tracked.delete(box)
      for (const { reject } of this.#takeWaits(box)) reject(closedError(box.name))
    }
    this.#boxes.clear()
  }

  #deliver(box: Mailbox, notification: Notification): void {
    if (box.waits.length > 0) {
      if (notification.state === 'held') this.#tracked.delete(box)
      this.#resolveWaits(box, notification)
      this.#deleteIfUnused(box)
    } else if (notification.state === 'held' || box.unread?.state !== 'held') {
      // `POLL` must not overwrite an unread grant.
      box.unread = notification
    }
  }

  #resolveWaits(box: Mailbox, notification: Notification): void {
    box.isPolling = notification === POLL
    for (const { resolve } of this.#takeWaits(box)) resolve(notification)
  }

  #takeWaits(box: Mailbox): readonly PendingWait[] {
    const { waits } = box
    if (waits.length === 0) return waits
    box.waits = NO_WAITS
    for (const { signal, onAbort } of waits) signal.removeEventListener('abort', onAbort)
    this.#countWaits(-waits.length)
    return waits
  }

  #countWaits(delta: number): void {
    this.#pendingWaits += delta
    this.#onWaitsChange(this.#pendingWaits)
  }

  /** Waiters that the server dropped rejoin in the order in which they are woken. */
  #oldestFirst(): Mailbox[] {
    const untracked = this.#boxes.toArray().filter(({ list }) => list === undefined)
    return this.#tracked.toArray().concat(untracked)
  }

  #getOrCreate(entry: EntryKey): Mailbox {
    const existing = this.#boxes.get(entry.identity)
    if (existing !== undefined) return existing
    const box = new Mailbox(entry)
    this.#boxes.set(box)
    return box
  }

  #track(box: Mailbox): void {
    if (box.list === undefined) this.#tracked.add(box)
  }

  #deleteIfUnused(box: Mailbox): void {
    if (box.list === undefined && box.waits.length === 0) this.#boxes.deleteNode(box)
  }
}

/**
 * A grant that repeats the expiry set by an exchange was made after that request was sent, so the
 * lease lasts at least `ttlMs` from `sentAt`. This avoids relying on the server's clock, which
 * changes with a failover.
 */
function verifyGrant(
  exchange: Exchange | undefined,
  grant: PushedGrant | undefined,
): Held | undefined {
  if (grant === undefined || grant.aliveUntil !== exchange?.aliveUntil) return undefined
  return { state: 'held', fence: grant.fence, deadline: exchange.sentAt + grant.ttlMs }
}

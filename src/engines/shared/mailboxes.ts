import type { Held, QueueEntry, Waiting } from '../../core/contract/engine.ts'
import { closedError } from '../../core/contract/errors.ts'
import { LinkedList, type ListNode } from '../../core/util/linked-list.ts'
import { IdentityMap, type IdentityMapNode } from './identity-map.ts'

/** Tells a waiter that a look is due, whatever it will show. See `Engine.wait`. */
export const POLL: Waiting = { state: 'waiting', ahead: 0, ticket: 0, lookMs: 0 }

/** What a waiter may be told: that it was granted, or that a look is due. */
type News = Held | Waiting

/** A place, as far as news of it go. */
type Addressee = Pick<QueueEntry, 'name' | 'identity'>

/** An exchange by which the line last heard of a place that waits. */
export interface Exchange {
  /** When the request was sent. */
  readonly sentAt: number
  /** Until when the place counts as alive since then, by the server's clock. */
  readonly aliveUntil: number
}

/** A grant that was pushed, and what the line that granted it last heard of the place. */
export interface Push {
  readonly fence: number
  readonly ttlMs: number
  readonly aliveUntil: number
}

/** A call that waits for the next news of a place. */
interface Wait {
  readonly resolve: (news: News) => void
  readonly reject: (reason: Error) => void
  readonly signal: AbortSignal
  readonly onAbort: () => void
}

const NOBODY: readonly Wait[] = []

/**
 * What a place was told, until a call asks. It is kept while something is expected for the place,
 * and as long as a call waits: a claim that is refused, and made again, must not leave that call
 * with a box into which nothing comes.
 */
class Mailbox implements IdentityMapNode<Mailbox>, ListNode<Mailbox> {
  readonly name: string
  readonly identity: string
  news: News | undefined
  waits: readonly Wait[] = NOBODY
  /** The channel that the line has for the place; `undefined` while it does not stand in it. */
  channel: string | undefined
  /** The last exchange whose answer was that the place waits. */
  exchange: Exchange | undefined
  /** A grant for no exchange known so far: the answer to one may still be on its way. */
  early: Push | undefined
  /** The place was told to look, and has not said yet where it stands. */
  looks = false
  nextInBucket: Mailbox | undefined
  list: object | undefined
  previous: Mailbox | undefined
  next: Mailbox | undefined

  constructor({ name, identity }: Addressee) {
    this.name = name
    this.identity = identity
  }

  /** Whether the place stands in a line, as far as it knows, and was not told anything. */
  get awaits(): boolean {
    return this.list !== undefined && !this.looks && this.news === undefined
  }
}

/** What the places of one process are told by the engine, between a push and the call that asks. */
export class Mailboxes {
  readonly #boxes = new IdentityMap<Mailbox>()
  /** Those of places that may be told something, the oldest first. */
  readonly #expected = new LinkedList<Mailbox>()
  readonly #onWaits: (waits: number) => void
  #waits = 0
  /** Locks of which news were lost in this turn of the event loop. */
  #missed = new Set<string>()
  #closed = false

  /** `onWaits` is told how many calls wait whenever that changes. */
  constructor(onWaits: (waits: number) => void = () => undefined) {
    this.#onWaits = onWaits
  }

  /** How many calls wait at this moment. */
  get waits(): number {
    return this.#waits
  }

  /** How many places may be told something. */
  get expected(): number {
    return this.#expected.size
  }

  /**
   * Keeps news for a place from here on. To be called before the request that may put it into the
   * line: a push may be faster than the answer.
   */
  expect(place: Addressee): void {
    this.#expect(this.#box(place))
  }

  /** The place is about to look: what hinted at that before is answered by it. */
  polling({ identity }: Addressee): void {
    const box = this.#boxes.get(identity)
    if (box?.news === POLL) box.news = undefined
  }

  /** A request was answered: the place waits, and the line tells it on this channel. */
  joined({ identity }: Addressee, exchange: Exchange, channel?: string): void {
    const box = this.#boxes.get(identity)
    if (box === undefined) return
    this.#expect(box)
    box.looks = false
    if (channel !== undefined) box.channel = channel
    // A grant may be older than a request that left the place as it was.
    if (box.exchange?.aliveUntil !== exchange.aliveUntil) box.exchange = exchange
    const held = heldBy(box.exchange, box.early)
    if (held === undefined) return
    box.early = undefined
    this.#tell(box, held)
  }

  /** The place was seen waiting by somebody whose news come in order: all before is older. */
  waiting(place: Addressee): void {
    const box = this.#box(place)
    this.#expect(box)
    box.looks = false
    box.news = undefined
  }

  /** The place waits no more: it holds, and a call that waits for that learns it, or it is gone. */
  settled({ identity }: Addressee, held?: Held): void {
    const box = this.#boxes.get(identity)
    if (box === undefined) return
    this.#expected.delete(box)
    box.news = undefined
    if (held !== undefined) this.#answer(box, held)
    this.#clean(box)
  }

  /** A request did nothing. Where the place stood in the line before, it still does. */
  refused(place: Addressee): void {
    if (this.#boxes.get(place.identity)?.exchange === undefined) this.settled(place)
  }

  /** The place left by its own will. */
  left({ identity }: Addressee): void {
    const box = this.#boxes.get(identity)
    if (box === undefined) return
    this.#expected.delete(box)
    box.news = undefined
    this.#answer(box, POLL)
    this.#clean(box)
  }

  /** A grant was pushed; without one, a look is due. */
  notify({ identity }: Addressee, held?: Held): void {
    const box = this.#boxes.get(identity)
    if (box !== undefined) this.#tell(box, held ?? POLL)
  }

  /** A look for this place and others found that, unless it was told by other means before. */
  found({ identity }: Addressee, held?: Held): void {
    const box = this.#boxes.get(identity)
    if (box?.exchange !== undefined) this.#tell(box, held ?? POLL)
  }

  /**
   * A grant was pushed by a server whose messages may come twice, late, or from one of before. It
   * counts only where it repeats what the last exchange left in the line: then it was made after
   * that one, by a server that knows of it. Everything else is a hint to look.
   */
  push(identity: string, push: Push): void {
    const box = this.#boxes.get(identity)
    if (box === undefined) return
    const held = heldBy(box.exchange, push)
    if (held === undefined) box.early = push
    this.#tell(box, held ?? POLL)
  }

  /** The channel that the line has for the place. */
  channelOf({ identity }: Addressee): string | undefined {
    return this.#boxes.get(identity)?.channel
  }

  /** The places in a line that no grant on this channel would reach; without one, all of them. */
  notOnChannel(channel: string | undefined): readonly Addressee[] {
    return this.#expected.toArray().filter((box) => {
      if (box.exchange === undefined || box.news?.state === 'held') return false
      return channel === undefined || box.channel !== channel
    })
  }

  /** The locks with places that wait and were told nothing. */
  awaited(): Iterable<string> {
    const { first, size } = this.#expected
    // Most processes wait for one lock at a time.
    if (size === 1 && first?.awaits === true) return [first.name]
    const names = new Set<string>()
    for (let each = first; each !== undefined; each = each.next) {
      if (each.awaits) names.add(each.name)
    }
    return names
  }

  /** Whether this place is one of those. */
  awaits({ identity }: Addressee): boolean {
    return this.#boxes.get(identity)?.awaits === true
  }

  /** A look at this lock is due: of the places that wait for it the oldest is asked. */
  wakeFirst(name: string): void {
    for (let each = this.#expected.first; each !== undefined; each = each.next) {
      if (each.awaits && each.name === name) return this.#tell(each, POLL)
    }
  }

  /** News may have been missed: everybody looks for themselves. */
  wakeAll(): void {
    for (const box of this.#boxes.toArray()) this.#tell(box, POLL)
  }

  /** Nothing that was told holds any more, not even a grant: everybody looks. */
  reset(): void {
    for (const box of this.#boxes.toArray()) {
      box.news = undefined
      this.#tell(box, POLL)
    }
  }

  /**
   * News of this lock may have been missed: its waiters look. Where a connection breaks, thousands
   * of calls may say so at once, and to go through all places for each would stop the process.
   */
  wakeLock(lock: string): void {
    if (this.#missed.size === 0) {
      void Promise.resolve().then(() => {
        const missed = this.#missed
        this.#missed = new Set()
        for (const box of this.#boxes.toArray()) {
          if (missed.has(box.name)) this.#tell(box, POLL)
        }
      })
    }
    this.#missed.add(lock)
  }

  /** Everybody looks whose line has another channel for the place than this one. */
  wakeMoved(channelFor: (place: Addressee) => string): void {
    for (const box of this.#boxes.toArray()) {
      if (box.channel !== undefined && box.channel !== channelFor(box)) this.#tell(box, POLL)
    }
  }

  /** Resolves to the next news of a place; rejects with the signal's reason. */
  next(place: Addressee, signal: AbortSignal): Promise<News> {
    return new Promise((resolve, reject) => {
      if (signal.aborted) return reject(signal.reason as Error)
      if (this.#closed) return reject(closedError(place.name))
      const box = this.#box(place)
      const { news } = box
      if (news !== undefined) {
        box.news = undefined
        box.looks = news === POLL
        // Nothing is expected of a place that was granted.
        if (news.state === 'held') this.#expected.delete(box)
        this.#clean(box)
        return resolve(news)
      }
      const onAbort = (): void => {
        box.waits = box.waits.filter((each) => each !== wait)
        this.#count(-1)
        this.#clean(box)
        reject(signal.reason as Error)
      }
      const wait: Wait = { resolve, reject, signal, onAbort }
      signal.addEventListener('abort', onAbort, { once: true })
      box.waits = box.waits.length === 0 ? [wait] : [...box.waits, wait]
      this.#count(1)
    })
  }

  /** Ends every wait; nothing is told any more. */
  close(): void {
    this.#closed = true
    for (const box of this.#boxes.toArray()) {
      this.#expected.delete(box)
      for (const { reject } of this.#take(box)) reject(closedError(box.name))
    }
    this.#boxes.clear()
  }

  #tell(box: Mailbox, news: News): void {
    if (box.waits.length > 0) {
      if (news.state === 'held') this.#expected.delete(box)
      this.#answer(box, news)
      this.#clean(box)
    } else if (news.state === 'held' || box.news?.state !== 'held') {
      // A grant must not be covered by a later hint to look.
      box.news = news
    }
  }

  #answer(box: Mailbox, news: News): void {
    box.looks = news === POLL
    for (const { resolve } of this.#take(box)) resolve(news)
  }

  /** The calls that wait, which do so no more. */
  #take(box: Mailbox): readonly Wait[] {
    const { waits } = box
    if (waits.length === 0) return waits
    box.waits = NOBODY
    for (const { signal, onAbort } of waits) signal.removeEventListener('abort', onAbort)
    this.#count(-waits.length)
    return waits
  }

  #count(change: number): void {
    this.#waits += change
    this.#onWaits(this.#waits)
  }

  #box(place: Addressee): Mailbox {
    const known = this.#boxes.get(place.identity)
    if (known !== undefined) return known
    const made = new Mailbox(place)
    this.#boxes.add(made)
    return made
  }

  #expect(box: Mailbox): void {
    if (box.list === undefined) this.#expected.add(box)
  }

  /** Drops a box that nobody needs. */
  #clean(box: Mailbox): void {
    if (box.list === undefined && box.waits.length === 0) this.#boxes.delete(box.identity)
  }
}

/**
 * The lease that a pushed grant gives, if it repeats what the last exchange left in the line: then
 * it lasts for its ttl from when that was sent, or longer. No clock of a server takes part: after a
 * switch it is another one.
 */
function heldBy(exchange: Exchange | undefined, push: Push | undefined): Held | undefined {
  if (push === undefined || push.aliveUntil !== exchange?.aliveUntil) return undefined
  return { state: 'held', fence: push.fence, deadline: exchange.sentAt + push.ttlMs }
}

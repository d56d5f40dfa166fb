import type { Clock, Random } from '../../core/contract/clock.ts'
import type {
  Claim,
  Engine,
  EntryStatus,
  Guarantees,
  Kind,
  ListQuery,
  LockPage,
  LockState,
  QueueEntry,
  ReleaseOptions,
  StatusListener,
  Unknown,
} from '../../core/contract/engine.ts'
import { closedError, UnsupportedError } from '../../core/contract/errors.ts'
import type { Expectations, Finding } from '../../core/contract/finding.ts'
import { anyOf } from '../../core/util/abort.ts'
import { POLL } from '../shared/mailboxes.ts'
import { Attempt } from './attempt.ts'
import { Cleaner } from './cleaner.ts'
import type { Parts } from './context.ts'
import { diagnoseAll } from './diagnosis.ts'
import { inspectAll, listAll } from './inspection.ts'
import { NodeLists, type Self } from './node-lists.ts'
import { Origins } from './origin-check.ts'
import { type Seat, withoutRest } from './records/entry-record.ts'
import { Seats } from './records/entry-records.ts'
import { release } from './release.ts'
import { MajorityRenewals, type Seated } from './renewal.ts'
import { Node } from './voting/node.ts'
import { majorityOf } from './voting/tally.ts'

/** How a quorum is set up, every gap filled. */
export interface QuorumSettings {
  readonly clock: Clock
  readonly random: Random
  /** How long one node may take to answer. */
  readonly nodeTimeoutMs: number
  readonly self: Self
}

/** Kinds whose rule survives a majority: at most one holder. */
const KINDS: readonly Kind[] = ['mutex', 'election']

/** Exclusive locks on several independent engines: the place with a majority has the lock. */
export class QuorumEngine implements Engine {
  readonly name = 'quorum'
  readonly guarantees: Guarantees
  readonly #parts: Parts
  readonly #cleaner: Cleaner
  readonly #seats: Seats
  readonly #renewals: MajorityRenewals
  readonly #ending = new AbortController()
  readonly #origins: Origins
  readonly #lists: NodeLists
  #closing: Promise<void> | undefined

  constructor(engines: readonly Engine[], names: readonly string[], settings: QuorumSettings) {
    const { clock, random, nodeTimeoutMs } = settings
    const nodes = engines.map((engine, at) => new Node(at, names[at] as string, engine, clock))
    const every = (has: (guarantees: Guarantees) => boolean) =>
      engines.every(({ guarantees }) => has(guarantees))
    this.guarantees = {
      fence: every(({ fence }) => fence),
      fifo: false,
      // News wake waiters, but a newcomer may get a majority before them.
      push: false,
      shared: every(({ shared }) => shared),
      kinds: KINDS.filter((kind) => every(({ kinds }) => kinds.includes(kind))),
      withoutKinds:
        'A majority of independent nodes bounds no count of holders but one: with more permits ' +
        'than one, each majority admits its own and together they are too many.',
    }
    this.#cleaner = new Cleaner(clock, random)
    this.#parts = {
      nodes,
      majority: majorityOf(nodes.length),
      clock,
      random,
      limitMs: nodeTimeoutMs,
      leave: (node, place, call) => this.#cleaner.leave(node, place, call),
    }
    this.#seats = new Seats(clock)
    this.#origins = new Origins(this.#parts)
    this.#lists = new NodeLists(this.#parts, settings.self)
    this.#renewals = new MajorityRenewals(this.#parts)
  }

  /** Rejects when fewer than a majority of the nodes answer, or when two of them are one server. */
  async ping(): Promise<void> {
    await this.inspect('holdfast')
    await Promise.all([this.#origins.check(), this.#lists.check()])
  }

  async acquire(claim: Claim): Promise<EntryStatus> {
    this.#assertOpen(claim.name)
    this.#refuseOtherKinds(claim)
    const origins = this.#origins.check()
    if (origins !== undefined) await origins
    this.#lists.touch()
    const known = this.#seats.get(claim)
    if (known?.state === 'held') {
      const [standing] = await this.#renewals.renew([{ place: claim, seat: known }])
      if (standing?.state === 'held') return standing
      if (standing?.state === 'unknown') throw standing.error
      this.#seats.drop(known)
    }
    return await this.#attempt(this.#seats.of(claim), claim, false)
  }

  /** One attempt at a time for each seat: other calls for it get the same outcome. */
  async #attempt(seat: Seat, claim: Claim, looking: boolean): Promise<EntryStatus> {
    // Another attempt may have won while this one was made ready: it must not be asked for again.
    const { fence, deadline } = seat
    if (seat.state === 'held') return { state: 'held', fence, deadline }
    seat.attempt ??= this.#run(seat, claim, looking).finally(() => {
      seat.attempt = undefined
    })
    return await seat.attempt
  }

  async #run(seat: Seat, claim: Claim, looking: boolean): Promise<EntryStatus> {
    const fresh = seat.leaving.size > 0 && !(await this.#isCleanEnough(seat))
    if (fresh) {
      if (seat.queuedAt !== undefined)
        void this.#parts.leave(seat.queuedAt, withoutRest(seat.place))
      seat.freshen()
    }
    try {
      const standing = await new Attempt(this.#parts, seat, claim, looking && !fresh).run()
      if (standing.state === 'absent') this.#seats.drop(seat)
      return standing
    } catch (error) {
      if (this.#closing !== undefined) throw closedError(claim.name)
      throw error
    }
  }

  /**
   * Whether the line where the place stands and a majority have answered all its give-backs; other
   * nodes sit out. To start afresh because of one silent node would leave the line with every look,
   * and what was granted there: of two that wait, neither would ever get the lock.
   */
  async #isCleanEnough(seat: Seat): Promise<boolean> {
    const { majority, nodes } = this.#parts
    const clean = nodes.map((node) => seat.leaving.get(node) ?? true)
    const line = seat.queuedAt && seat.leaving.get(seat.queuedAt)
    const enough = Promise.all([line ?? true, isTrueOf(clean, majority)])
    return (await this.#renewals.within(enough))?.every(Boolean) === true
  }

  async wait(place: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    signal.throwIfAborted()
    this.#assertOpen(place.name)
    for (;;) {
      const seat = this.#seats.get(place)
      const moved = seat?.moved
      const [stop, letGo] = anyOf([signal, this.#ending.signal, ...(moved ? [moved] : [])])
      const failed = (error: unknown): undefined => {
        signal.throwIfAborted()
        this.#assertOpen(place.name)
        if (moved?.aborted !== true) throw error
      }
      const news = await this.#news(place, seat, stop).catch(failed).finally(letGo)
      if (seat === undefined) continue
      // A place that was lost may have been asked for again: nothing that is known of it counts.
      if (this.#seats.get(place) !== seat) return POLL
      // Who moves leaves its line, which tells it to look there.
      if (news === undefined || moved?.aborted === true) continue
      if (news.state !== 'held') return POLL
      if (seat.state === 'held') continue
      if (seat.queuedAt !== undefined) seat.grants.set(seat.queuedAt, true)
      return await this.#attempt(seat, { ...place, wait: true }, true)
    }
  }

  /** Resolves to `undefined` where the place had no seat and has one now. */
  async #news(
    place: QueueEntry,
    seat: Seat | undefined,
    signal: AbortSignal,
  ): Promise<EntryStatus | undefined> {
    if (seat === undefined) {
      await this.#seats.made(place, signal)
      return undefined
    }
    const engine = seat.queuedAt?.engine
    if (engine !== undefined) return await engine.wait(seat.place, signal)
    return await new Promise((_, reject) => {
      signal.addEventListener('abort', () => reject(signal.reason as Error), { once: true })
      if (signal.aborted) reject(signal.reason as Error)
    })
  }

  async renew(
    places: readonly QueueEntry[],
    tell?: StatusListener,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    this.#assertOpen()
    for (const place of places) this.#refuseOtherKinds(place)
    this.#lists.touch()
    const held: (Seated & { readonly index: number })[] = []
    const standings: (EntryStatus | Unknown)[] = []
    const note = (index: number, seat: Seat | undefined, standing: EntryStatus | Unknown): void => {
      if (this.#closing !== undefined) return
      standings[index] = standing
      if (standing.state === 'absent') this.#seats.drop(seat)
      tell?.(index, standing)
    }
    const looks = places.map(async (place, index) => {
      const seat = this.#seats.get(place)
      if (seat === undefined || seat.state === 'held') held.push({ place, seat, index })
      else note(index, seat, await this.#look(seat, place))
    })
    const renewing =
      held.length > 0 &&
      this.#renewals.renew(held, (at, standing) => {
        const { index, seat } = held[at] as (typeof held)[number]
        note(index, seat, standing)
      })
    // What a look waits for, such as a silent node, must not keep the others from being told.
    await Promise.all([renewing, ...looks])
    if (this.#closing !== undefined) throw closedError()
    return standings
  }

  /** A place that waits asks its line first, and all nodes only where it is its turn. */
  async #look(seat: Seat, place: QueueEntry): Promise<EntryStatus | Unknown> {
    try {
      if (
        seat.attempt === undefined &&
        seat.queuedAt !== undefined &&
        seat.ahead > 0 &&
        !seat.wrongLine
      ) {
        const standing = await this.#renewals.lineOf(seat, seat.queuedAt)
        if (standing?.state === 'waiting') seat.ahead = standing.ahead
        if (this.#seats.get(place) !== seat) return { state: 'absent' }
        // An attempt that has begun meanwhile knows more.
        if (standing?.state === 'absent' && seat.attempt === undefined) return standing
        if (standing?.state === 'held') seat.grants.set(seat.queuedAt, true)
        if (standing?.state === 'waiting' && standing.ahead > 0) return standing
      }
      return await this.#attempt(seat, { ...place, wait: true }, seat.queuedAt !== undefined)
    } catch (error) {
      return this.#renewals.unknown(error)
    }
  }

  async release(place: QueueEntry, options: ReleaseOptions = {}): Promise<boolean> {
    this.#assertOpen(place.name)
    const seat = this.#seats.get(place)
    this.#seats.drop(seat)
    return await release(this.#parts, place, seat, options)
  }

  async inspect(name: string): Promise<LockState | null> {
    this.#assertOpen(name)
    return await inspectAll(this.#parts, name)
  }

  async list(query: ListQuery): Promise<LockPage> {
    this.#assertOpen()
    return await listAll(this.#parts, query)
  }

  async diagnose(expected: Expectations): Promise<readonly Finding[]> {
    this.#assertOpen()
    if (!expected.quick) await this.#lists.check()
    return [...this.#lists.findings, ...(await diagnoseAll(this.#parts, expected))]
  }

  close(withinMs?: number): Promise<void> {
    this.#closing ??= this.#close(withinMs)
    return this.#closing
  }

  async #close(withinMs = Number.POSITIVE_INFINITY): Promise<void> {
    this.#ending.abort(closedError())
    const { limitMs, nodes } = this.#parts
    await this.#cleaner.end(Math.min(limitMs, withinMs))
    await Promise.all(nodes.map(({ engine }) => engine.close(withinMs)))
    await this.#lists.rest()
  }

  #assertOpen(lock?: string): void {
    if (this.#closing !== undefined) throw closedError(lock)
  }

  #refuseOtherKinds({ name, shape }: QueueEntry): void {
    if (this.guarantees.kinds.includes(shape.kind)) return
    const { withoutKinds = '' } = this.guarantees
    throw new UnsupportedError(`The quorum engine serves no ${shape.kind}. ${withoutKinds}`, name)
  }
}

/** Whether so many come out true, as soon as that is known. */
function isTrueOf(all: readonly (boolean | Promise<boolean>)[], least: number): Promise<boolean> {
  return new Promise((resolve) => {
    let yes = 0
    let no = 0
    for (const each of all) {
      void Promise.resolve(each).then((value) => {
        if (value) yes += 1
        else no += 1
        if (yes === least) resolve(true)
        else if (no > all.length - least) resolve(false)
      })
    }
  })
}

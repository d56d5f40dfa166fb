import { Acquisition, type AcquisitionListener, LEAST_WHOLE } from '../acquire/acquire.ts'
import type { Caller } from '../acquire/caller.ts'
import type { Absent, Occupant, QueueEntry } from '../contract/engine.ts'
import { AcquireTimeoutError } from '../contract/errors.ts'
import type { Grant, Succession } from '../lease/grant.ts'
import { trustedUntil } from '../lease/keep-alive.ts'
import type { Runtime } from '../lease/runtime.ts'
import type { HandoverLimits } from '../options/options.ts'
import { blameFor } from '../timing/timeout.ts'
import { LinkedList } from '../util/linked-list.ts'
import { Heir } from './local-waiter.ts'

/**
 * A lease is passed on only while more than this share of its ttl is left. The next renewal makes
 * up for what is missing; a caller that does not renew gets `LEAST_WHOLE`.
 */
const LEAST_LEFT = 1 / 2

/** What this process holds of the lock, from the engine's grant to the release to the engine. */
interface ProcessTurn {
  place: QueueEntry
  until: number
  /** The last fence that was handed out. */
  fence: number
  /** The last fence that may be: no other grant of this lock gets one up to it. */
  top: number
  /** No pass after this moment. */
  endsAt: number
  /** The engine was asked for more fences and has not answered. */
  reserving?: Promise<void> | undefined
  asked: boolean
}

/**
 * Callers of one process that pass a mutex among themselves under one lease of the process. The
 * first of them takes it from the engine; while it works, fences for the others are reserved: the
 * holder raises the lock's fence counter, and each pass hands out one of the numbers in between.
 * After a number of passes or some time the lock goes back to the engine, so that other processes
 * have their turn. The idea is known as lock cohorting (Dice, Marathe, Shavit: "Lock Cohorting",
 * PPoPP 2012).
 */
export class Handover implements AcquisitionListener, Succession {
  readonly trace = undefined
  /** Its heirs leave by themselves, and the last one gives up what was asked for them. */
  readonly working = true
  readonly #core: Runtime
  readonly #limits: HandoverLimits
  /** Forgets this handover: nobody holds and nobody waits. */
  readonly #over: () => void
  readonly #heirs = new LinkedList<Heir>()
  /** The place of all heirs in the engine's line. */
  #acquisition: Acquisition | undefined
  #turn: ProcessTurn | undefined
  #lastHolder: Caller | undefined

  constructor(core: Runtime, limits: HandoverLimits, over: () => void) {
    this.#core = core
    this.#limits = limits
    this.#over = over
  }

  get renews(): boolean {
    return this.#heirs.first?.caller.renews === true
  }

  get releasing(): Promise<unknown> | undefined {
    return this.#lastHolder?.releasing
  }

  hasReturned({ identity }: QueueEntry): boolean {
    return this.#turn?.place.identity !== identity
  }

  join(caller: Caller): void {
    const ahead = this.#heirs.size
    const heir = new Heir(this.#core, caller, this)
    this.#heirs.add(heir)
    if (this.#turn === undefined) this.#ask()
    else this.#reserve(this.#turn)
    if (ahead > 0 || this.#turn !== undefined) heir.waits(ahead, this.#occupant)
  }

  left(heir: Heir, reason: Error): void {
    this.#heirs.delete(heir)
    if (this.#heirs.size > 0) return
    this.#acquisition?.giveUp(reason)
  }

  overdue(heir: Heir, timeoutMs: number): Error {
    const { blockedAtStart } = heir
    if (this.#acquisition !== undefined) return this.#acquisition.overdue(timeoutMs, blockedAtStart)
    const blockedMs = blameFor(this.#core.clock, blockedAtStart, timeoutMs)
    const { name } = heir.place
    const ahead = this.#heirs.toArray().indexOf(heir)
    return new AcquireTimeoutError(name, timeoutMs, { occupant: this.#occupant, ahead, blockedMs })
  }

  granted({ place, fence, until, blockedMs }: Grant): void {
    this.#acquisition = undefined
    const endsAt = this.#core.clock.now() + this.#limits.withinMs
    const turn: ProcessTurn = { place, until, fence, top: fence, endsAt, asked: false }
    this.#turn = turn
    this.#handOn(turn, blockedMs)
    if (this.#heirs.size > 0) this.#reserve(turn)
  }

  /** Never called: this acquisition waits without a limit. */
  absent(_standing: Absent): void {}

  fail(reason: Error): void {
    this.#acquisition = undefined
    const heirs = this.#heirs.toArray()
    for (const heir of heirs) this.#heirs.delete(heir)
    this.#over()
    for (const heir of heirs) heir.fail(reason)
  }

  async pass(until: number): Promise<boolean> {
    // The lease that calls was made of this turn, so there is one.
    const turn = this.#turn as ProcessTurn
    await turn.reserving
    turn.until = Math.max(turn.until, until)
    const now = this.#core.clock.now()
    const { ttlMs } = turn.place
    const leastMs = ttlMs * (this.renews ? LEAST_LEFT : LEAST_WHOLE)
    const certain = turn.until > trustedUntil({ deadline: now + leastMs }, ttlMs)
    const may = certain && turn.fence < turn.top && now < turn.endsAt && !this.#core.closed
    if (!may || this.#heirs.size === 0) return false
    turn.fence += 1
    this.#handOn(turn)
    return true
  }

  preventHandover(): void {
    // Only a held lease calls this, so the turn is its own.
    const turn = this.#turn as ProcessTurn
    turn.endsAt = Number.NEGATIVE_INFINITY
  }

  ended(): void {
    this.#turn = undefined
    if (this.#heirs.size > 0) this.#ask()
    else this.#over()
  }

  get #occupant(): Occupant | undefined {
    const place = this.#turn?.place
    return place && { identity: place.identity, ours: true, about: place.about }
  }

  /** Asks the engine for the lock, for the heir that is first when it comes. There is one. */
  #ask(): void {
    if (this.#acquisition !== undefined) return
    const { request } = (this.#heirs.first as Heir).caller
    const asked = { ...request, timeoutMs: Number.POSITIVE_INFINITY, signal: undefined }
    this.#acquisition = new Acquisition(this.#core, asked, this)
    this.#acquisition.start()
  }

  /** Somebody waits: when the last heir leaves, `left` gives up the acquisition that ends here. */
  #handOn(turn: ProcessTurn, blockedMs = 0): void {
    const first = this.#heirs.first as Heir
    this.#heirs.delete(first)
    const { place, fence, until } = turn
    this.#lastHolder = first.caller
    first.granted({ place, fence, until, blockedMs, succession: this })
  }

  /** Once a turn, and only when somebody waits: a lone caller costs no further command. */
  #reserve(turn: ProcessTurn): void {
    if (turn.asked || this.#core.clock.now() >= turn.endsAt) return
    turn.asked = true
    const reserving = this.#raise(turn).then(() => {
      turn.reserving = undefined
    })
    turn.reserving = reserving
  }

  /** Never rejects: without fences nothing is passed on. */
  async #raise(turn: ProcessTurn): Promise<void> {
    const top = turn.fence + this.#limits.passes
    const place = { ...turn.place, fence: top }
    try {
      const [standing] = await this.#core.engine.renew([place])
      if (standing?.state !== 'held' || standing.fence < top) return
      turn.top = top
      // Renewals of the leases to come keep the counter where it is.
      turn.place = place
      turn.until = Math.max(turn.until, trustedUntil(standing, place.ttlMs))
    } catch (error) {
      this.#core.events.emit('error', { name: place.name, error })
    }
  }
}

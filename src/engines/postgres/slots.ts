import type { Clock, Timer } from '../../core/contract/clock.ts'
import { systemRandom } from '../../system/random.ts'

/** How many statements of one engine can be running on the server, including abandoned ones. */
export const MAX_SLOTS = 5

/** How many slots must remain free if a statement is to wait for a row without a limit. */
const SPARE_SLOTS = 3

/** More would time out in the pool's queue, and delay renewals and the application's queries. */
export const MAX_OVERFLOW = 32

/** Statements that keep their slots for longer are probably waiting for a connection. */
const SLOW_MS = 20

/** What a statement revealed about its slot. */
export type SlotOutcome =
  /** The statement has ended on the server. */
  | 'free'
  /** It may still be running, or an earlier one is. */
  | 'abandoned'
  /** It failed before it could tell. */
  | 'unchanged'

/** After this many renewals have gone ahead of older statements, the oldest one goes next. */
const MAX_OVERTAKES = 3

interface Request {
  readonly operation: string
  /** Whether it may be sent without a slot. It must then call `endOverflow` when it has ended. */
  readonly mayOverflow: boolean
  resolve(slot: string | undefined): void
  reject(): void
}

/**
 * Bounds the backends that an engine occupies. A timeout does not end a statement: its backend can
 * wait for a standby long after the connection has closed. Each statement therefore starts by
 * taking the advisory lock of its slot, and does nothing if an earlier one still holds it. The
 * server enforces the bound, so it holds through any pooler, and a failover frees the slots.
 *
 * On the application's client, a slot's statement may only be waiting for a connection, which most
 * clients do not reveal. Others then overflow: they join that queue without a slot, and take any
 * that is free when they reach the server.
 */
export class Slots {
  readonly #clock: Clock
  /** The keys of the advisory locks. */
  readonly #all: readonly string[]
  /** Left to renewals, which must not wait for slow calls. It is first in `#free`. */
  readonly #reserved: string | undefined
  readonly #free: string[]
  /** Only one is tried at a time, because that can take a backend in addition to the one it has. */
  readonly #abandoned: string[] = []
  #trying: string | undefined
  /** In arrival order. */
  #queue: Request[] = []
  #overtakes = 0
  #overflowing = 0
  #releases = 0
  #timer: Timer | undefined

  constructor(count: number, clock: Clock) {
    const base = Math.floor(systemRandom.fraction() * 2 ** 52)
    this.#clock = clock
    this.#all = Array.from({ length: count }, (_, index) => String(base + index))
    this.#free = [...this.#all]
    this.#reserved = count > 1 ? this.#all[0] : undefined
  }

  /** Whether statements need `lock_timeout`, because one blocked row could use up the slots. */
  get areScarce(): boolean {
    const isUncertain = this.#abandoned.length + this.#overflowing > 0 || this.#trying !== undefined
    return isUncertain || this.#free.length < SPARE_SLOTS
  }

  /** Returns `undefined` if the caller has to `wait`. */
  take(isRenewal: boolean): string | undefined {
    const spare = isRenewal || !this.#needsSpare ? 0 : 1
    if (this.#free.length > spare) return this.#free.pop()
    if (this.#trying !== undefined) return undefined
    this.#trying = this.#abandoned.shift()
    return this.#trying
  }

  /** The keys that a statement tries, in order. One that overflowed may have taken its own. */
  keysFor(slot: string | undefined, isRenewal: boolean): readonly string[] {
    const own = slot === undefined ? [] : [slot]
    if (this.#overflowing === 0) return own
    const others = this.#all.filter((key) => key !== slot && (isRenewal || key !== this.#reserved))
    return [...own, ...others]
  }

  wait(request: Request): void {
    // A lease can expire while its renewal waits twice, for a slot and then for a connection.
    if (request.mayOverflow && request.operation === 'renew') return this.#overflow(request)
    this.#queue.push(request)
    if (request.mayOverflow) this.#watch()
  }

  release(slot: string, outcome: SlotOutcome): void {
    const wasAbandoned = slot === this.#trying
    if (wasAbandoned) this.#trying = undefined
    if (outcome === 'unchanged' ? wasAbandoned : outcome === 'abandoned') this.#abandoned.push(slot)
    else if (slot === this.#reserved) this.#free.unshift(slot)
    else this.#free.push(slot)
    this.#releases += 1
    this.#serve()
  }

  readonly endOverflow = (): void => {
    this.#overflowing -= 1
  }

  /** Frees the slot of an abandoned statement whose reply has arrived after all. */
  reclaim(slot: string): void {
    const index = this.#abandoned.indexOf(slot)
    if (index !== -1) this.release(this.#abandoned.splice(index, 1)[0] as string, 'free')
  }

  /** Rejects the requests that wait. */
  rejectWaiting(which: 'all' | 'except renewals'): void {
    const stays = ({ operation }: Request): boolean => operation === 'renew' && which !== 'all'
    for (const request of this.#remove((waiting) => !stays(waiting))) request.reject()
  }

  /** While renewals use their own slot, a second one for them could leave none for other calls. */
  get #needsSpare(): boolean {
    const reserved = this.#reserved
    if (reserved === undefined) return false
    return [this.#free[0], this.#trying, ...this.#abandoned].includes(reserved)
  }

  #serve(): void {
    for (;;) {
      const renewal = this.#queue.findIndex(({ operation }) => operation === 'renew')
      const order = this.#overtakes < MAX_OVERTAKES ? [renewal, 0] : [0, renewal]
      if (!order.some((index) => this.#start(index))) return
    }
  }

  /** Returns whether the request at this position exists and got a slot. */
  #start(index: number): boolean {
    const request = this.#queue[index]
    const slot = request && this.take(request.operation === 'renew')
    if (request === undefined || slot === undefined) return false
    this.#overtakes = index === 0 ? 0 : this.#overtakes + 1
    this.#queue.splice(index, 1)
    request.resolve(slot)
    return true
  }

  /** Lets waiting requests overflow if the slots turn over less than once in `SLOW_MS`. */
  #watch(): void {
    if (this.#timer !== undefined) return
    const due = this.#releases + this.#all.length
    this.#timer = this.#clock.setTimer(() => {
      this.#timer = undefined
      let room = this.#releases < due ? MAX_OVERFLOW - this.#overflowing : 0
      const overflows = ({ mayOverflow }: Request): boolean => mayOverflow && room-- > 0
      for (const request of this.#remove(overflows)) this.#overflow(request)
      if (this.#queue.some(({ mayOverflow }) => mayOverflow)) this.#watch()
    }, SLOW_MS)
  }

  #overflow(request: Request): void {
    this.#overflowing += 1
    request.resolve(undefined)
  }

  #remove(matches: (request: Request) => boolean): Request[] {
    const [removed, kept]: [Request[], Request[]] = [[], []]
    for (const request of this.#queue) (matches(request) ? removed : kept).push(request)
    this.#queue = kept
    return removed
  }
}

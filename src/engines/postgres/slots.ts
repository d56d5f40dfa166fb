import { systemRandom } from '../../system/random.ts'

/** How many statements of one engine can be running on the server, including abandoned ones. */
export const MAX_SLOTS = 5

/** How many slots must remain free if a statement is to wait for a row without a limit. */
const SPARE_SLOTS = 3

/** What a statement revealed about its slot. */
export type SlotOutcome =
  /** The statement has ended on the server. */
  | 'free'
  /** It may still be running, or an earlier one is. */
  | 'abandoned'
  /** It failed before it could tell. */
  | 'unchanged'

/** The order in which waiting statements get a slot. */
const RANKS: Readonly<Record<string, number>> = { renew: 0, acquire: 1, release: 1, batch: 1 }
const LAST_RANK = 2

function rankOf({ operation }: Request): number {
  return RANKS[operation] ?? LAST_RANK
}

interface Request {
  readonly operation: string
  resolve(slot: string): void
  reject(): void
}

/**
 * Bounds the backends that an engine occupies. A timeout does not end a statement: its backend can
 * wait for a standby long after the connection has closed. Each statement therefore starts by
 * taking the advisory lock of its slot, and does nothing if an earlier one still holds it. The
 * server enforces the bound, so it holds through any pooler, and a failover frees the slots.
 */
export class Slots {
  /** The slots that no statement is using, as keys of advisory locks. */
  readonly #free: string[]
  /** Only one is tried at a time, because that can take a backend in addition to the one it has. */
  readonly #abandoned: string[] = []
  #trying: string | undefined
  /** How many free slots are left to renewals, which must not wait for slow calls. */
  readonly #reserved: number
  /** Ordered by rank. The batcher has so few statements that the last rank cannot starve. */
  #queue: Request[] = []
  readonly #all: readonly string[]
  #loans = 0

  constructor(count: number) {
    const base = Math.floor(systemRandom.fraction() * 2 ** 52)
    this.#all = Array.from({ length: count }, (_, index) => String(base + index))
    this.#free = [...this.#all]
    this.#reserved = count > 1 ? 1 : 0
  }

  /** Whether statements need `lock_timeout`, because one blocked row could use up the slots. */
  get areScarce(): boolean {
    return (
      this.#free.length < SPARE_SLOTS || this.#abandoned.length > 0 || this.#trying !== undefined
    )
  }

  /** Returns `undefined` if the caller has to `wait`. */
  take(isRenewal: boolean): string | undefined {
    if (this.#free.length > (isRenewal ? 0 : this.#reserved)) return this.#free.pop()
    if (this.#trying !== undefined) return undefined
    this.#trying = this.#abandoned.shift()
    return this.#trying
  }

  /** Returns a slot that another statement has taken. It must not be released. */
  borrow(): string {
    return this.#all[this.#loans++ % this.#all.length] as string
  }

  wait(request: Request): void {
    const rank = rankOf(request)
    const next = rank < LAST_RANK ? this.#queue.findIndex((other) => rankOf(other) > rank) : -1
    this.#queue.splice(next === -1 ? this.#queue.length : next, 0, request)
  }

  release(slot: string, outcome: SlotOutcome): void {
    const wasAbandoned = slot === this.#trying
    if (wasAbandoned) this.#trying = undefined
    const isAbandoned = outcome === 'unchanged' ? wasAbandoned : outcome === 'abandoned'
    ;(isAbandoned ? this.#abandoned : this.#free).push(slot)
    this.#serve()
  }

  /** Frees the slot of an abandoned statement whose reply has arrived after all. */
  reclaim(slot: string): void {
    const index = this.#abandoned.indexOf(slot)
    if (index !== -1) this.release(this.#abandoned.splice(index, 1)[0] as string, 'free')
  }

  /** Rejects the requests that wait. */
  rejectWaiting(which: 'all' | 'except renewals'): void {
    const stays = ({ operation }: Request): boolean => operation === 'renew' && which !== 'all'
    const queue = this.#queue
    this.#queue = queue.filter(stays)
    for (const request of queue) if (!stays(request)) request.reject()
  }

  #serve(): void {
    for (let first = this.#queue[0]; first !== undefined; first = this.#queue[0]) {
      const slot = this.take(first.operation === 'renew')
      if (slot === undefined) return
      this.#queue.shift()
      first.resolve(slot)
    }
  }
}

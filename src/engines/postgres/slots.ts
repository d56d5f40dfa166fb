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

interface Request {
  readonly isRenewal: boolean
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
  /** Renewals come first. */
  #queue: Request[] = []

  constructor(count: number) {
    const base = Math.floor(systemRandom.fraction() * 2 ** 52)
    this.#free = Array.from({ length: count }, (_, index) => String(base + index))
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

  wait(request: Request): void {
    const renewals = request.isRenewal ? this.#queue.findIndex((other) => !other.isRenewal) : -1
    this.#queue.splice(renewals === -1 ? this.#queue.length : renewals, 0, request)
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
    const stays = ({ isRenewal }: Request): boolean => isRenewal && which !== 'all'
    const queue = this.#queue
    this.#queue = queue.filter(stays)
    for (const request of queue) if (!stays(request)) request.reject()
  }

  #serve(): void {
    for (let first = this.#queue[0]; first !== undefined; first = this.#queue[0]) {
      const slot = this.take(first.isRenewal)
      if (slot === undefined) return
      this.#queue.shift()
      first.resolve(slot)
    }
  }
}

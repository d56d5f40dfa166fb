import type { Clock } from '../../../core/contract/clock.ts'
import type { Claim, QueueEntry } from '../../../core/contract/engine.ts'
import { onAbort } from '../../../core/util/abort.ts'
import { LinkedList } from '../../../core/util/linked-list.ts'
import { IdentityMap } from '../../shared/identity-map.ts'
import { LATE_MS, Seat, seatOf } from './entry-record.ts'

/** How long a lease that nobody ended is remembered after its deadline. */
const KEEP_MS = 60_000

/** The places of this process, by lock and identity. */
export class Seats {
  readonly #seats = new IdentityMap<Seat>()
  /** The same, in the order in which they were last looked at. */
  readonly #order = new LinkedList<Seat>()
  /** Seats that were dropped before all their give-backs were answered, and since when. */
  readonly #owing = new Map<string, { readonly seat: Seat; readonly sinceMs: number }>()
  /** Calls that wait for news of a place without a seat; each goes on by being called. */
  readonly #seatless = new Map<string, Set<() => void>>()
  readonly #clock: Clock

  constructor(clock: Clock) {
    this.#clock = clock
  }

  get(place: QueueEntry): Seat | undefined {
    return this.#seats.get(seatOf(place))
  }

  /** The seat of a claim, a new one where there is none. */
  of(claim: Claim): Seat {
    const found = this.get(claim)
    if (found !== undefined) return found
    this.#forgetOld()
    const seat = new Seat(claim)
    // A place that comes back under its old identity must not meet what is still on its way.
    const before = this.#owing.get(seat.identity)
    if (before !== undefined) seat.follow(before.seat)
    this.#seats.add(seat)
    this.#order.add(seat)
    for (const goOn of this.#seatless.get(seat.identity) ?? []) goOn()
    return seat
  }

  /**
   * Resolves when the place gets a seat. A place that was lost has none until it is asked for
   * again, and only the new one knows in whose line there will be news. Rejects with the signal's
   * reason.
   */
  async made(place: QueueEntry, signal: AbortSignal): Promise<void> {
    signal.throwIfAborted()
    const key = seatOf(place)
    const calls = this.#seatless.get(key) ?? new Set()
    this.#seatless.set(key, calls)
    await new Promise<void>((resolve, reject) => {
      const end = (): void => {
        stop()
        calls.delete(goOn)
        if (calls.size === 0) this.#seatless.delete(key)
      }
      const goOn = (): void => {
        end()
        resolve()
      }
      const stop = onAbort(signal, () => {
        end()
        reject(signal.reason as Error)
      })
      calls.add(goOn)
    })
  }

  /** Forgets a seat, if it is still the one of its place. */
  drop(seat: Seat | undefined): void {
    if (seat === undefined || !this.#order.delete(seat)) return
    this.#seats.delete(seat.identity)
    seat.retire()
    if (seat.leaving.size > 0) this.#remember(seat)
  }

  #remember(seat: Seat): void {
    const { identity } = seat
    const owing = { seat, sinceMs: this.#clock.now() }
    this.#owing.delete(identity)
    this.#owing.set(identity, owing)
    void Promise.all(seat.leaving.values()).then((clean) => {
      if (clean.every(Boolean) && this.#owing.get(identity) === owing) this.#owing.delete(identity)
    })
  }

  /** Leases that were neither released nor renewed: two visits for each that is added. */
  #forgetOld(): void {
    for (let visits = 0; visits < 2; visits++) {
      const oldest = this.#order.first
      if (oldest === undefined) break
      this.#order.delete(oldest)
      const over = oldest.state === 'held' && this.#clock.now() > oldest.deadline + KEEP_MS
      if (over) this.#seats.delete(oldest.identity)
      else this.#order.add(oldest)
    }
    for (const [identity, { seat, sinceMs }] of this.#owing) {
      const { ttlMs, lockDelayMs } = seat.place
      if (this.#clock.now() <= sinceMs + ttlMs + lockDelayMs + LATE_MS) break
      this.#owing.delete(identity)
    }
  }
}

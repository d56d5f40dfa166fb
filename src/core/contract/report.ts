import { parseWaitInfo, type WaitInfo } from './deadlock.ts'
import type { HolderState, LockState, WaiterState } from './engine.ts'
import { type OwnerInfo, parseOwnerInfo } from './owner-info.ts'

/** A holder with its parsed owner info. */
export interface HolderReport extends Omit<HolderState, 'about'>, WaitInfo {
  readonly about: OwnerInfo
}

/** A waiter with its parsed owner info. */
export interface WaiterReport extends Omit<WaiterState, 'about'>, WaitInfo {
  readonly about: OwnerInfo
}

/** The calls of one Holdfast that have waited for a second or more without a queue entry. */
export interface LocalWaiters {
  readonly about: OwnerInfo
  readonly count: number
  /** The longest wait among that Holdfast's calls for the lock. */
  readonly waitedMs: number
}

/** A snapshot of a lock. */
export interface LockReport extends Omit<LockState, 'holders' | 'waiters'> {
  /** An empty identity marks permits without a holder, as in a minimum hold or lock delay. */
  readonly holders: readonly HolderReport[]
  /** The first 100 waiters, in queue order. `status` lists all of them. */
  readonly waiters: readonly WaiterReport[]
  /** Only `status` reports these, and includes them in `waiting`. */
  readonly localWaiters?: readonly LocalWaiters[]
}

export function toReport(state: LockState): LockReport {
  return {
    ...state,
    holders: state.holders.map((holder) => ({
      ...holder,
      ...parseWaitInfo(holder.about),
      about: parseOwnerInfo(holder.about),
    })),
    waiters: state.waiters.map((waiter) => ({
      ...waiter,
      ...parseWaitInfo(waiter.about),
      about: parseOwnerInfo(waiter.about),
    })),
  }
}

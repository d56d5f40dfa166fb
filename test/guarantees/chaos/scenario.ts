import type { Client, Work } from './crew.ts'
import type { Fault } from './fault.ts'
import type { GroundSpec } from './ground.ts'

/** What is set up and what is done to it. */
export interface Scenario {
  readonly name: string
  readonly ground: GroundSpec
  readonly faults: readonly Fault[]
  /** Each group has a lock of its own, and faults of its own at the same time as others. */
  readonly groups: number
  /** How many processes compete for the lock of a group. */
  readonly processes: number
  readonly ttlMs: number
  /** The longest pause between two faults, on top of the time in which the lock is taken again. */
  readonly gapMs: number
  readonly work: Work
  readonly options?: { readonly afterFailover?: 'wait'; readonly wrong?: string }
  /** With the time limits that Holdfast has by default, instead of shorter ones. */
  readonly patient?: boolean
  /** How long processes may take to end, where that is to be less than usual. */
  readonly patienceMs?: number
  /** How the processes reach the servers: the first one by the first of these, and so on. */
  readonly clients?: readonly Client[]
  /** Where groups differ from what stands above, and how, in their order. */
  readonly each?: readonly GroupChange[]
  /**
   * One process holds all that make no further calls, with a connection for each, and another the
   * rest: where no fault strikes a process, this spares the time to start many.
   */
  readonly together?: boolean
  /** How soon after a fault the locks are taken again, where that is no matter of leases. */
  readonly recoveryMs?: number
  /** A file beside this one that makes the locks; wrong ones, to see the judge catch them. */
  readonly maker?: string
  /** Whether the resource refuses small fences, as it should. */
  readonly checksFence?: boolean
}

/** A lock that differs from the others. */
export interface GroupChange {
  readonly processes?: number
  readonly work?: Partial<Work>
  /** Its turns outlast many faults, so that how soon the next one begins tells nothing of them. */
  readonly still?: boolean
}

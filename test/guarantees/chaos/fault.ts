import type { Holdfast } from 'holdfast'
import type { AssumptionName } from './assumptions.ts'
import type { Fleet, Worker } from './fleet.ts'
import type { Reach } from './history.ts'
import type { Random } from './random.ts'
import type { Topology } from './topology.ts'

/** Two faults that use the same resource never overlap. All others can. */
type Resource = 'server' | 'settings' | 'replica' | 'clock' | 'deployment'

export interface FaultContext {
  readonly random: Random
  readonly fleet: Fleet
  /** An operator's connection. */
  readonly operator: () => Promise<Holdfast>
  /** Waits for a random time in this range. */
  readonly wait: (minMs: number, maxMs: number) => Promise<void>
  /** Picks a running process as the only one that this fault affects. */
  readonly target: (accepts?: (worker: Worker) => boolean) => Worker
  /** Declares, before it happens, that these assumptions are broken until the fault ends. */
  readonly breaks: (assumptions: readonly AssumptionName[], lock?: string) => void
  /** Declares the calls that it can affect from now on. If it declares none, it affects all. */
  readonly affects: (reaches: readonly Reach[]) => void
  /** Declares that the server has stopped, and that its successor must pause new grants. */
  readonly expectPause: () => void
}

interface Traits<Need> {
  readonly needs?: readonly Need[]
  readonly uses?: readonly Resource[]
  /** An operation that must cost no lease and fail no call. */
  readonly isRoutine?: true
  /** The longest time after its end for which its resources stay reserved. */
  readonly restMs?: number
  /** A run that has any real fault has one of each family. */
  readonly family?: 'server failure' | 'process failure' | 'outage'
  /** Set if clients can only notice its end by a timeout. */
  readonly isSilent?: true
  /** How often it is drawn, relative to other faults. Default: 1. */
  readonly weight?: number
}

export interface Fault extends Traits<keyof Topology> {
  /** Injects the fault, and resolves once it has ended. */
  inject(context: FaultContext & Topology): Promise<unknown>
}

/** The export of each file in `faults`, by name. */
export type Faults = Readonly<Record<string, Fault>>

export function fault<Need extends keyof Topology = never>(
  traits: Traits<Need>,
  inject: (context: FaultContext & Topology & Required<Pick<Topology, Need>>) => Promise<unknown>,
): Fault {
  return { ...traits, inject: inject as Fault['inject'] }
}

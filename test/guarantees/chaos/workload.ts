import type { Holdfast } from 'holdfast'
import type { History, Operation } from './history.ts'
import type { Plan, WorkloadOptions } from './plan.ts'
import type { Random } from './random.ts'
import type { Feature } from './topology.ts'
import type { Violation } from './violation.ts'
import type { Client } from './worker/client.ts'

export interface DrawContext extends Pick<Plan, 'pause'> {
  readonly features: readonly Feature[]
  /** The TTLs of this run, for workloads that can use long ones. */
  readonly ttlsMs: readonly number[]
  /** Which instance of the workload this is, from 0. */
  readonly index: number
}

/** The export of each file in `workloads`: one use of the public API. */
export interface Workload<Options extends WorkloadOptions = WorkloadOptions> {
  readonly needs?: Feature
  /** How many instances a run has, each with its own options. Default: 1. */
  readonly instances?: number
  draw(random: Random, context: DrawContext): Options
  /** Runs in every worker until it shuts down. */
  run(client: Client, options: Options): Promise<unknown>
  /** Reads what it has stored, after every process has exited. Each value becomes a note. */
  readBack?(holdfast: Holdfast, operations: readonly Operation[]): Promise<unknown[]>
  /** Checks in addition to those in `checkers`, which see the leases of every workload. */
  check?(history: History, id: string, options: Options): Iterable<Violation>
}

export const SHORT_TTLS_MS: readonly number[] = [1000, 3000, 10_000]

import type { History } from './history.ts'
import type { WorkloadOptions } from './plan.ts'
import type { Random } from './random.ts'
import type { Feature } from './topology.ts'
import type { Violation } from './violation.ts'
import type { Client } from './worker/client.ts'

/** The export of each file in `workloads`: one use of the public API. */
export interface Workload<Options extends WorkloadOptions = WorkloadOptions> {
  readonly needs?: Feature
  /** How many instances a run may have, each with its own options. Default: 1. */
  readonly instances?: number
  /** `ttlsMs` are the TTLs of this run, for workloads that can use long ones. */
  draw(random: Random, run: { features: readonly Feature[]; ttlsMs: readonly number[] }): Options
  /** Runs in every worker until it shuts down. */
  run(client: Client, options: Options): Promise<unknown>
  /** Checks in addition to those in `checkers`, which see the leases of every workload. */
  check?(history: History, id: string, options: Options): Iterable<Violation>
}

export const SHORT_TTLS_MS: readonly number[] = [1000, 3000, 10_000]

import { faults, workloads } from './catalog.ts'
import type { Libraries } from './fleet.ts'
import type { Plan, PlannedWorkload } from './plan.ts'
import type { Random } from './random.ts'
import type { Topology } from './topology.ts'

/** The longest TTL in use can decide how long a recovery takes, so runs differ in it. */
const TTL_SETS_MS = [
  [500, 2000, 10_000],
  [2000, 8000, 10_000],
  [2000, 10_000, 3_600_000, 3_600_000],
  [500, 10_000, 45_000, 45_000, 3_600_000],
]

/**
 * The kit's waiters poll, so all workloads at once saturate two cores. Starved processes make no
 * progress, and their calls are exempt from most checks. These topologies therefore run a part of
 * the workloads: their own in CI, and each in turn in the long campaign.
 */
export const KIT_WORKLOADS: Readonly<Record<string, readonly string[]>> = {
  mysql: 'burst crowd guard job-migration lead recovery reruns shared-pool standoff'.split(' '),
  mariadb:
    'busy cancellation cli expiry get-or-create killed-run minimum-hold recovery schedule-rows tick-shutdown'.split(
      ' ',
    ),
  mongodb: 'locks once owned payments schedule schedule-deferrals standoff work-shutdown'.split(
    ' ',
  ),
}

/** The workloads of a run of the long campaign, or `undefined` for all. */
export function partFor(topology: string, seed: number): readonly string[] | undefined {
  const parts = Object.values(KIT_WORKLOADS)
  return topology in KIT_WORKLOADS ? parts.at(seed % parts.length) : undefined
}

/** Names that replace the random choice. Those that do not apply to a topology are left out. */
export interface Selection {
  readonly workloads?: readonly string[] | undefined
  readonly faults?: readonly string[] | undefined
  readonly client?: string | undefined
}

/**
 * Each run gets every workload, and a random part of the faults (swarm testing). If all faults were
 * in every run, the same few would rarely meet, and the harshest would excuse everything else.
 */
export function drawPlan(
  run: Selection & Pick<Plan, 'seed' | 'topology'> & { readonly libraries: Libraries },
  topology: Topology,
  random: Random,
): Plan {
  const namespace = random.chance(0.3) ? { namespace: 'chaos' } : {}
  return {
    seed: run.seed,
    topology: run.topology,
    options: { ...topology.options, ...namespace },
    pause: topology.pause,
    client: topology.clients.find((name) => name === run.client),
    workloads: drawWorkloads(run, topology, random),
    faults: drawFaults(run, topology, random),
  }
}

function drawWorkloads(
  run: Selection,
  { features, pause }: Topology,
  random: Random,
): PlannedWorkload[] {
  const possible = [...workloads].filter(([, { needs }]) => !needs || features.includes(needs))
  const ttlsMs = random.pick(TTL_SETS_MS)
  const chosen = possible.filter(([type]) => run.workloads?.includes(type) ?? true)
  return chosen.flatMap(([type, workload]) =>
    Array.from({ length: workload.instances ?? 1 }, (_, index) => ({
      type,
      id: `${type}-${index + 1}`,
      options: workload.draw(random, { features, pause, ttlsMs, index }),
    })),
  )
}

function drawFaults(
  run: Selection & { readonly libraries: Libraries },
  topology: Topology,
  random: Random,
): string[] {
  const possible = [...faults].filter(([, { needs = [] }]) => needs.every((key) => topology[key]))
  if (run.faults) return possible.map(([name]) => name).filter((name) => run.faults?.includes(name))
  // Routine operations excuse nothing, so a run with only those is checked most strictly.
  if (random.chance(0.1)) return possible.flatMap(([name, each]) => (each.isRoutine ? name : []))
  const cards = random.shuffle(cardsOf(possible.map(([name]) => name)))
  const families = new Set(possible.flatMap(([, { family }]) => family ?? []))
  const required = [...families].map(
    (family) => cards.find((name) => faults.get(name)?.family === family)!,
  )
  // Only a deployment brings in the earlier release.
  if (run.libraries.release !== undefined) required.push('deployment')
  return [...new Set([...required, ...cards])].slice(
    0,
    Math.max(required.length, random.integer(5, 9)),
  )
}

/** Repeats each fault by its weight. */
export function cardsOf(names: readonly string[]): string[] {
  return names.flatMap((name) => Array<string>(faults.get(name)?.weight ?? 1).fill(name))
}

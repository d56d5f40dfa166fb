/** Draws the rows of a backlog, and what happens during it. */
import type { Random } from '../chaos/random.ts'
import type { Settings } from './history.ts'
import { dailyAt, type Job } from './table.ts'

export interface Scenario extends Pick<Settings, 'unitMs' | 'ttlMs' | 'listMs'> {
  /** `drain` is `empty` with a replica killed at the same time. `stale` loses only recent writes. */
  readonly loss: 'none' | 'empty' | 'drain' | 'stale'
  /** A control, in which every row has a slot, so that nothing may be blamed on the slots. */
  readonly hasSpareSlots?: boolean
}

export type Step = { readonly at: number } & (
  | { readonly type: 'join' | 'kill'; readonly replica: number }
  | { readonly type: 'snapshot' | 'lose data' | 'list down' | 'await list' }
  | { readonly type: 'list up'; readonly downMs: number }
  /** A number is the time from the edit to the new daily tick. */
  | { readonly type: 'edit'; readonly id: string; readonly to: number | 'off' | 'deleted' }
)

export interface Script {
  readonly settings: Settings
  readonly rushAt: number
  readonly jobs: readonly Job[]
  readonly steps: readonly Step[]
}

/** The row that is edited while no replica is up. */
export const DOWNTIME_ROW = 'downtime'

/** Enough to keep every slot busy until after the last step. */
const RUSH_ROWS = 80

export function drawScript(random: Random, scenario: Scenario, startAt: number): Script {
  const { unitMs, ttlMs, listMs, loss, hasSpareSlots } = scenario
  const units = (min: number, max = min): number => Math.round(random.between(min, max) * unitMs)
  const rushAt = Math.ceil((startAt + units(8, 10)) / 1000) * 1000
  const evening = dailyAt(rushAt + 9 * 3_600_000)
  const runMs = units(0.1)
  const jobs: Job[] = [
    { id: 'frequent-1', timing: { everyMs: units(6) }, runMs },
    { id: 'frequent-2', timing: { everyMs: units(8) }, runMs },
    { id: 'overrun', timing: { everyMs: units(6) }, runMs: units(7, 9) },
    { id: DOWNTIME_ROW, timing: evening, runMs },
  ]
  const steps: Step[] = []

  for (let index = 0; index < RUSH_ROWS; index++) {
    const id = `rush-${index}`
    jobs.push({ id, timing: dailyAt(rushAt), runMs: units(2, 6), failsOnce: index % 5 === 0 })
    if (index >= 12) continue
    const to = random.pick(['off', 'deleted', units(0, 5), 9 * 3_600_000] as const)
    steps.push({ type: 'edit', at: rushAt + units(1, 40), id, to })
  }

  /** Moves a row, switches one on and adds one. Their ticks often pass before the next list. */
  const editRows = (suffix: number, at: number, leadMs: number): void => {
    const kinds = { moved: evening, enabled: 'off', added: 'deleted' } as const
    for (const [kind, timing] of Object.entries(kinds)) {
      jobs.push({ id: `${kind}-${suffix}`, timing, runMs })
      steps.push({ type: 'edit', at, id: `${kind}-${suffix}`, to: leadMs })
    }
  }
  // No fault comes this early, so every history has an edit and a lost tick that nothing excuses.
  const editAt = rushAt + units(2, 6)
  editRows(0, editAt, 100)
  steps.push({ type: 'await list', at: editAt + units(2) })
  steps.push({ type: 'join', at: editAt + units(2, 6), replica: 2 })
  for (const suffix of [1, 2, 3]) editRows(suffix, rushAt + units(1, 40), units(0.1, 2))

  const downAt = rushAt + units(20, 36)
  const downMs = units(14, 18)
  steps.push({ type: 'list down', at: downAt }, { type: 'list up', at: downAt + downMs, downMs })

  const lossAt = rushAt + units(20, 36)
  if (loss === 'stale') steps.push({ type: 'snapshot', at: lossAt - units(6, 8) })
  if (loss === 'drain') steps.push({ type: 'kill', at: lossAt, replica: 1 })
  if (loss !== 'none') steps.push({ type: 'lose data', at: lossAt })
  steps.push({ type: 'join', at: lossAt + units(0.1, 3), replica: 3 })
  const plain = { runMs, isPlain: true }
  jobs.push(
    { ...plain, id: 'plain-due', timing: dailyAt(lossAt) },
    { ...plain, id: 'plain-retry', timing: dailyAt(lossAt - units(2, 4)), failsOnce: true },
  )

  const concurrency = hasSpareSlots ? jobs.length : 2
  return {
    settings: { unitMs, ttlMs, listMs, concurrency, refreshMs: units(3), retryDelayMs: units(8) },
    rushAt,
    jobs,
    steps: steps.sort((a, b) => a.at - b.at),
  }
}

/** The table of the `schedule-rows` workload. It depends only on the time, so every process and the checks agree on it. */
import type { Span } from '../history.ts'
import type { Random } from '../random.ts'

/** A period in milliseconds, a row without a timing, or no row. */
export type RowState = number | 'off' | 'deleted'

export interface ScriptedRow {
  readonly id: string
  /** It has each of its states for this long, and then starts again. */
  readonly phaseMs: number
  readonly states: readonly RowState[]
}

export interface Phase extends Span {
  readonly state: RowState
}

/** They share some ticks, which an edit must not repeat. */
export const PERIODS_MS: readonly number[] = [2000, 3000, 5000]

export function drawRows(random: Random): ScriptedRow[] {
  const drawn = (id: string, phaseMs: number, choices: readonly RowState[]): ScriptedRow => ({
    id,
    phaseMs: Math.round(phaseMs * random.between(1, 1.3)),
    states: [...random.shuffle(choices), ...random.shuffle(choices)],
  })
  const any = [...PERIODS_MS, 2000, 'off', 'deleted'] as const
  const rare = [2000, ...Array<RowState>(4).fill('deleted')]
  return [
    drawn('steady', 1e15, [2000]),
    drawn('switched-slowly', 5000, [2000, 2000, 'off', 'deleted']),
    drawn('mixed', 6000, any),
    drawn('switched', 3000, [2000, 2000, 'off', 'deleted']),
    drawn('edited', 5000, PERIODS_MS),
    drawn('slow', 9000, any),
    // Its changes can fall between two lists, or between a list and the write that follows it.
    drawn('fast', 700, any),
    drawn('added', 9000, rare),
  ]
}

export function phaseAt({ phaseMs, states }: ScriptedRow, at: number): Phase {
  const index = Math.floor(at / phaseMs)
  const from = index * phaseMs
  return { from, to: from + phaseMs, state: states.at(index % states.length)! }
}

export function phasesDuring(row: ScriptedRow, { from, to }: Span): Phase[] {
  const phases = [phaseAt(row, from)]
  while (phases.at(-1)!.to <= to) phases.push(phaseAt(row, phases.at(-1)!.to))
  return phases
}

export const isOn = (state: RowState): state is number => typeof state === 'number'

export function timingOf(
  periodMs: number,
): { everyMs: number } | { cron: string; timezone: string } {
  if (periodMs === 2000) return { everyMs: periodMs }
  return { cron: `*/${periodMs / 1000} * * * * *`, timezone: 'UTC' }
}

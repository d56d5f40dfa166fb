import { expect, it } from 'vitest'
import { nextRetry } from './next-retry.ts'

const runs = [{ tick: 7, manual: true }, { tick: 4, manual: true }, { tick: 2 }]
const retryOf = (tick: number) => ({ tick, dueAt: 100 })

it.each<[string, number[], number | null, number | undefined]>([
  ['nothing without a retry', [], 50, undefined],
  ['that of a tick, for which the next one waits', [2], 50, 2],
  ['that of a rerun, too', [4], 50, 4],
  ['nothing if a tick goes before that of an extra run', [7], 100, undefined],
  ['that of an extra run if it is due first', [7], 101, 7],
  ['that of an extra run in a job without ticks', [7], null, 7],
  ['that of an extra run if the tick waits for another', [7, 2], 50, 7],
])('finds %s', (_, ticks, nextTick, expected) => {
  expect(nextRetry({ runs, nextTick, pendingRetries: ticks.map(retryOf) })?.tick).toBe(expected)
})

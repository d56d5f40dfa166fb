import { expect, it } from 'vitest'
import { checkDay } from './check.ts'
import { type DayHistory, PERIOD_MS, type ProcessLog } from './history.ts'

/** A correct day of two processes, with changes to the log of the second. */
function day(changes: Partial<ProcessLog> = {}): DayHistory {
  const log = (n: number): ProcessLog => ({
    calls: { run: { count: 1, slowestMs: 5 } },
    failures: [],
    holds: [{ from: n * 10, to: n * 10 + 5, fence: n }],
    ticks: { job: [n * PERIOD_MS] },
    onceRuns: n === 1 ? [['key', 'a']] : [],
    onceReplies: [['key', 'a']],
    longestStallMs: 60_000,
  })
  const logs = [log(1), { ...log(2), ...changes }]
  return { logs, due: { from: 1, to: 2 * PERIOD_MS }, connections: 5, connectionLimit: 5 }
}

it('accepts a correct day', () => {
  expect(checkDay(day())).toEqual([])
})

it.for<[string, DayHistory]>([
  ['lost', day({ failures: ['lost'] })],
  ['run: no call succeeded', day({ calls: { run: { count: 0, slowestMs: 0 } } })],
  ['run: a call took 10001 ms', day({ calls: { run: { count: 1, slowestMs: 10_001 } } })],
  ['job: 1 of 2 ticks ran', day({ ticks: { job: [3 * PERIOD_MS] } })],
  ['own: 0 of 2 ticks ran', day({ ticks: { job: [2 * PERIOD_MS], own: [] } })],
  ['job: a tick ran twice', day({ ticks: { job: [PERIOD_MS, 2 * PERIOD_MS] } })],
  ['leases 1 and 2 overlap', day({ holds: [{ from: 14, to: 20, fence: 2 }] })],
  ['token 1 follows 1', day({ holds: [{ from: 20, to: 25, fence: 1 }] })],
  ['key ran 2 times', day({ onceRuns: [['key', 'b']] })],
  ['key has a wrong result', day({ onceReplies: [['key', 'b']] })],
  ['6 connections, above 5', { ...day(), connections: 6 }],
  ['no connection was counted', { ...day(), connections: 0 }],
])('reports "%s", even after a stall', ([message, history]) => {
  expect(checkDay(history)).toEqual([message])
})

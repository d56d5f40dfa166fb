import { expect, it } from 'vitest'
import { type Urgency, urgencyOf, urgencyOfWholeLog } from './compaction-policy.ts'
import type { LogView } from './log-view.ts'
import type { ReplayedLock } from './replayed-lock.ts'

interface Log extends Partial<Pick<ReplayedLock, 'size' | 'isFinished' | 'hasDroppedResult'>> {
  /** The length of each entry. */
  readonly lengths: readonly number[]
  /** The indexes of the entries that contain a record. */
  readonly writes?: readonly number[]
  /** The time between two entries. */
  readonly gapMs?: number
  readonly hasFailed?: boolean
}

function viewOf({ lengths, writes = [], gapMs = 1, ...lock }: Log): LogView {
  const entries = lengths.map((length, index) => ({
    request: 'x'.repeat(length),
    timeUs: index * gapMs * 1000,
  }))
  return {
    lock: { size: 200, ...lock } as ReplayedLock,
    mark: null,
    entries,
    writes: entries.filter((_, index) => writes.includes(index)),
  }
}

const ordinary = (count: number): number[] => Array<number>(count).fill(256)

it.each<[string, Log, Urgency | undefined]>([
  ['seven entries', { lengths: ordinary(7) }, undefined],
  ['eight entries', { lengths: ordinary(8) }, 'now'],
  ['eight entries and a large state', { lengths: ordinary(8), size: 8192 }, 'soon'],
  ['less than an eighth of the state', { lengths: ordinary(31), size: 65_536 }, undefined],
  ['an eighth of the state', { lengths: ordinary(32), size: 65_536 }, 'soon'],
  ['the same entries and a state that rounds up', { lengths: ordinary(32), size: 40_000 }, 'soon'],
  ["another process's due entry", { lengths: ordinary(9) }, undefined],
  ['a due entry whose compaction failed', { lengths: ordinary(9), hasFailed: true }, 'now'],
  ['a due entry that is a second old', { lengths: ordinary(9), gapMs: 1001 }, 'now'],
  ['a due entry before a clock step', { lengths: ordinary(9), gapMs: -1001 }, 'now'],
  ['four entries after the due one', { lengths: ordinary(12) }, 'now'],
  ['those four and a large state', { lengths: ordinary(12), size: 8192 }, undefined],
  ['a burst', { lengths: [32_768] }, 'now'],
  ['a burst that is shorter than the state', { lengths: [32_768], size: 40_000 }, undefined],
  ["a log near the store's limit", { lengths: [2_500_000], size: 9e6 }, 'first'],
  ['a large record as the last entry', { lengths: [256, 90_000], writes: [1] }, undefined],
  ['an entry after a large record', { lengths: [2048, 256], writes: [0] }, 'now'],
  ['an entry after a small record', { lengths: [2047, 256], writes: [0] }, undefined],
  ['an entry after a large entry without a record', { lengths: [2048, 256] }, undefined],
  ['the release of a once key', { lengths: [2048, 256], writes: [0], isFinished: true }, undefined],
  ['two large records', { lengths: [2048, 2048], writes: [0, 1] }, 'first'],
  ['an expired result', { lengths: [256], hasDroppedResult: true }, 'now'],
])('decides on %s', (_, log, urgency) => {
  expect(urgencyOf(viewOf(log), log.hasFailed ?? false)).toBe(urgency)
})

it.each<[string, Log, Urgency | undefined]>([
  ['seven entries', { lengths: ordinary(7) }, undefined],
  ['nine entries, whatever the state', { lengths: ordinary(9), size: 65_536 }, 'now'],
  ['a long entry, even with a record', { lengths: [32_768], writes: [0] }, 'now'],
  ['an expired result', { lengths: [256], hasDroppedResult: true }, 'now'],
])('decides on %s in a store without positions', (_, log, urgency) => {
  expect(urgencyOfWholeLog(viewOf(log))).toBe(urgency)
})

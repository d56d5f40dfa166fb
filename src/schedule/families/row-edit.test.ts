import { describe, expect, it } from 'vitest'
import { historyOf, runOf } from '../../../test/support/jobs/job-history.ts'
import { HOUR, MINUTE } from '../../../test/support/jobs/tenants.ts'
import type { History, SkipReason } from '../../core/jobs/history.ts'
import { familySettings } from '../options/options.ts'
import { intervalTicks } from '../timing/ticks.ts'
import type { RowView } from './listed-row.ts'
import { editedAfter, withDoubtfulTick, withFirstTick, withoutDoubtfulTick } from './row-edit.ts'

const at = (time: string) => Date.parse(`1970-01-01T${time}Z`)
const skip = (time: string, reason: SkipReason) => ({ from: at(time), to: at(time), reason })

const HOURLY = { everyMs: HOUR }
const HALF_HOURLY = { everyMs: 30 * MINUTE }

/** A row that has been listed since 07:00, and became half-hourly after the list of 08:29. */
const ROW: RowView = {
  state: { phase: 'on', confirmedAt: at('08:33') },
  settings: { ...familySettings('r', { list: () => [] }), ticks: intervalTicks(30 * MINUTE) },
  timingAppliesAfter: at('08:29'),
  isTimingFromFirstList: false,
  absence: { from: at('07:00'), until: at('07:00'), phase: 'missing' },
  listedWithoutGapSince: at('07:00'),
}

const BEFORE_EDIT = historyOf([runOf(at('08:00'))], {
  schedule: HOURLY,
  cursor: at('08:00'),
  nextTick: at('09:00'),
})

/** A process that started at 08:32 has applied the edit. */
const EDITED = { ...BEFORE_EDIT, schedule: HALF_HOURLY, cursor: at('08:32') }

describe('the time of an edit', () => {
  it.each([
    ['the stored one if that is earlier', '08:10', HALF_HOURLY, '08:10'],
    ["that of this process's list if the stored one is later", '08:31', HALF_HOURLY, '08:29'],
    ['not that of a stored edit to another timing', '08:10', { everyMs: MINUTE }, '08:29'],
  ])('is %s', (_, since, timing, expected) => {
    const edit = { since: at(since), listedAt: at('08:32'), timing }
    const row = { family: 'r', graceMs: 0, listedAt: at('07:00'), edit }
    expect(editedAfter({ ...BEFORE_EDIT, row }, ROW)).toBe(at(expected))
  })
})

describe('a process that finds an edit in its first list', () => {
  const row = { ...ROW, isTimingFromFirstList: true, timingAppliesAfter: at('08:32') }

  it('lists the latest new tick as changed, and keeps the newest skip first', () => {
    const [later, earlier] = [skip('09:00', 'changed'), skip('07:00', 'missed')]
    const after = { ...EDITED, skipped: [later, earlier] }
    const { skipped } = withDoubtfulTick(BEFORE_EDIT, after, row, at('07:00'))
    expect(skipped).toEqual([later, skip('08:30', 'changed'), earlier])
  })

  it.each<[string, Partial<History>, string]>([
    ['a later list still had the old timing', {}, '08:31'],
    ['a later run has done its work', { runs: [runOf(at('08:31'), { manual: true })] }, '07:00'],
    ['it is already skipped', { skipped: [skip('08:30', 'paused')] }, '07:00'],
  ])('does not list that tick if %s', (_, fields, decidedAt) => {
    const after = { ...EDITED, ...fields }
    expect(withDoubtfulTick(BEFORE_EDIT, after, row, at(decidedAt))).toBe(after)
  })
})

describe('a tick that a starting process has skipped as changed', () => {
  const doubtful = { ...EDITED, skipped: [skip('08:30', 'changed')] }

  it.each<[string, Partial<History>, Partial<RowView>]>([
    ['that process started exactly at the tick', { cursor: at('08:30') }, {}],
    [
      'the previous tick ran at the last list before the edit',
      {},
      { timingAppliesAfter: at('08:00') },
    ],
  ])('is due again even if %s', (_, fields, view) => {
    const reopened = withoutDoubtfulTick({ ...doubtful, ...fields }, { ...ROW, ...view })
    expect(reopened).toMatchObject({ nextTick: at('08:30'), skipped: [] })
  })

  it('is due again, while an old tick that was skipped in advance stays skipped', () => {
    const ahead = skip('08:45', 'changed')
    const reopened = withoutDoubtfulTick(
      { ...doubtful, skipped: [ahead, ...doubtful.skipped] },
      ROW,
    )
    expect(reopened).toMatchObject({ nextTick: at('08:30'), skipped: [ahead] })
  })

  it('stays skipped if this process has seen no edit, and its lists failed at that tick', () => {
    const row = { ...ROW, isTimingFromFirstList: true, listedWithoutGapSince: at('08:31') }
    expect(withoutDoubtfulTick(doubtful, row)).toBe(doubtful)
  })

  it.each<[string, Partial<History>]>([
    ['a paused tick', { skipped: [skip('08:30', 'paused')] }],
    ['a range of old ticks', { skipped: [{ ...skip('08:30', 'changed'), from: at('08:10') }] }],
    ['a tick of the old timing', { skipped: [skip('08:31', 'changed')] }],
    ['a tick that a later one has superseded', { cursor: at('09:00') }],
  ])('is not confused with %s', (_, fields) => {
    const stored = { ...doubtful, ...fields }
    expect(withoutDoubtfulTick(stored, ROW)).toBe(stored)
  })
})

describe('the first tick of a row that another process has registered', () => {
  const registeredAt = (time: string) => ({ createdAt: at(time), cursor: at(time) })
  const registered = { ...EDITED, runs: [], ...registeredAt('08:32') }

  it.each<[string, Partial<History>, Partial<RowView>]>([
    ['exactly at that tick', registeredAt('08:30'), {}],
    [
      "at the time of this process's first list with the row",
      {},
      { listedWithoutGapSince: at('08:32') },
    ],
  ])('is due again after a registration %s', (_, fields, view) => {
    const { nextTick } = withFirstTick({ ...registered, ...fields }, { ...ROW, ...view })
    expect(nextTick).toBe(at('08:30'))
  })

  it.each<[string, Partial<History>, Partial<RowView>]>([
    ['it has run', { runs: [runOf(at('08:30'))] }, {}],
    ['forgetJob has deleted the history', { createdAt: null }, {}],
    ['an older version began the history', { createdAt: undefined }, {}],
    ['the cursor has moved since the registration', { createdAt: at('08:31') }, {}],
    ['the record has another timing', { schedule: HOURLY }, {}],
    ['it is still ahead', { ...registeredAt('08:29:30'), nextTick: at('08:30') }, {}],
    ["this process's lists have had a gap since", {}, { listedWithoutGapSince: at('08:33') }],
  ])('is not reopened if %s', (_, fields, view) => {
    const stored = { ...registered, ...fields }
    expect(withFirstTick(stored, { ...ROW, ...view })).toBe(stored)
  })
})

import { beforeEach, describe, expect, it } from 'vitest'
import {
  INVALID,
  MISSING,
  OFF,
  on,
  REFRESH_MS,
  singleRow,
} from '../../../test/support/jobs/single-row.ts'
import { MINUTE } from '../../../test/support/jobs/tenants.ts'
import { ListedRow } from './listed-row.ts'

let s: ReturnType<typeof singleRow>
beforeEach(() => {
  s = singleRow()
})

describe('a list', () => {
  it('makes the job plan again only if the timing has changed, or the row is switched', () => {
    const lists = [on(), on(MINUTE), INVALID, on(MINUTE), MISSING, OFF, OFF, on(MINUTE)]
    const plans = lists.map((listing, index) => s.list(listing, 1000 * (index + 1)))
    expect(plans).toEqual([false, true, false, false, false, true, false, true])
  })

  it('dates an edit from the list before it', () => {
    s.list(on(), 1000)
    s.list(on(MINUTE), 2000)
    s.list(on(MINUTE), 3000)
    expect(s.row.listed.timingAppliesAfter).toBe(1000)
  })

  it('does not count the time of a deferral towards switching a missing row off', () => {
    s.list(MISSING, 1000)
    const times = {
      scheduledAt: 0,
      previousBeganAt: 1000,
      followsGap: false,
      deferredUntil: MINUTE,
    }
    s.row.update(MISSING, { ...times, beganAt: MINUTE + REFRESH_MS - 1 })
    expect(s.row.listed.state.phase).toBe('missing')
    s.row.update(MISSING, { ...times, beganAt: MINUTE + REFRESH_MS })
    expect(s.row.listed.state.phase).toBe('off')
  })

  it('counts a row as present from its return, even if it is invalid then', () => {
    s.list(MISSING, 1000)
    s.list(INVALID, 2000)
    s.list(on(), 3000)
    expect(s.row.listed.listedWithoutGapSince).toBe(2000)
  })

  it('takes a new row that is invalid to have been absent since scheduleEach was called', () => {
    const times = { scheduledAt: 0, previousBeganAt: 1000, beganAt: 2000, followsGap: false }
    const row = new ListedRow(s.host.settings, times)
    row.update(INVALID, times)
    expect(row.absence).toEqual({ from: 0, until: 2000, phase: 'invalid' })
  })

  it('switches a row off once it has been missing for refreshMs', () => {
    s.list(MISSING, 1000)
    s.list(MISSING, 999 + REFRESH_MS)
    expect(s.row.listed.state).toEqual({ phase: 'missing' })
    s.list(MISSING, 1000 + REFRESH_MS)
    expect(s.row.listed).toMatchObject({
      state: { phase: 'off', confirmedAt: 1000 + REFRESH_MS },
      absence: { from: 1000 },
    })
  })

  it.each([
    [REFRESH_MS - 1, 'missing'],
    [REFRESH_MS, 'unlisted'],
  ])('takes a row that the lists of the first %i ms lacked for %s', (until, phase) => {
    const times = {
      scheduledAt: 0,
      previousBeganAt: until,
      beganAt: until + 1000,
      followsGap: false,
    }
    expect(new ListedRow(s.host.settings, times).absence).toMatchObject({ from: 0, until, phase })
  })

  it.each([MISSING, INVALID])('leaves a row off that then becomes $phase', (listing) => {
    s.list(OFF, 1000)
    s.list(listing, 2000)
    expect(s.row.listed.state).toEqual({ phase: 'off', confirmedAt: 2000 })
    expect(s.row.listed.absence).toEqual({ from: 1000, until: 2000, phase: 'off' })
  })

  it('lets nothing start while the row is invalid, and remembers since when', () => {
    for (const latest of [1000, 2000]) s.list(INVALID, latest)
    expect(s.row.listed.state).toEqual({ phase: 'invalid' })
    expect(s.row.listed.absence).toEqual({ from: 1000, until: 2000, phase: 'invalid' })
  })

  it.each([
    ['it was off', [OFF, OFF], false, { listedWithoutGapSince: 3000, responsibleSince: 2000 }],
    [
      'it was missing for a moment',
      [on(), MISSING],
      false,
      { listedWithoutGapSince: 3000, responsibleSince: 0 },
    ],
    ['an outage', [on(), on()], true, { listedWithoutGapSince: 3000, responsibleSince: 0 }],
    ['nothing happened', [on(), on()], false, { listedWithoutGapSince: 0, responsibleSince: 0 }],
  ])('knows since when the row is on after %s', (_, lists, followsGap, times) => {
    for (const [index, listing] of lists.entries()) s.list(listing, 1000 * (index + 1))
    s.list(on(), 3000, followsGap)
    expect(s.row.listed).toMatchObject(times)
  })
})

describe('the age of a timing', () => {
  it('is unknown if the first list has it', () => {
    expect(s.row.listed.isTimingFromFirstList).toBe(true)
  })

  it('is known if the second list changes it', () => {
    s.list(on(MINUTE), 1000)
    expect(s.row.listed.isTimingFromFirstList).toBe(false)
  })

  it('is known if earlier lists had the row without a timing', () => {
    const { row, list } = singleRow(OFF)
    list(OFF, 1000)
    list(on(), 2000)
    expect(row.listed.isTimingFromFirstList).toBe(false)
  })
})

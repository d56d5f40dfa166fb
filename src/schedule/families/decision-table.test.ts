// One `describe` for each rule of "The decision table" in docs/internals/scheduler.md.
import { beforeEach, describe, expect, it } from 'vitest'
import { historyOf, runOf } from '../../../test/support/jobs/job-history.ts'
import { INVALID, MISSING, OFF, on, singleRow } from '../../../test/support/jobs/single-row.ts'
import { HOUR, MINUTE, Tenants } from '../../../test/support/jobs/tenants.ts'
import { type History, MANUAL_TIMING, offOf } from '../../core/jobs/history.ts'
import { pendingRetries } from '../../core/jobs/owed.ts'
import type { Listing } from './listed-row.ts'
import { planRow } from './row-plan.ts'

const at = (time: string) => Date.parse(`1970-01-01T${time}Z`)
const skip = (time: string, reason: string) => ({ from: at(time), to: at(time), reason })

const HOURLY = on(HOUR)
const HALF_HOURLY = on(30 * MINUTE)
const ROW = { family: 'r', graceMs: 15 * MINUTE, listedAt: at('07:30') }

/** An hourly row that last ran at 08:00. */
const RECORD = historyOf([runOf(at('08:00'))], {
  schedule: { everyMs: HOUR },
  cursor: at('08:00'),
  nextTick: at('09:00'),
  row: ROW,
})

/** The same, with a retry that has been due since 08:00:06. */
const FAILED = { ...RECORD, runs: [runOf(at('08:00'), { outcome: 'failed', retries: 1 })] }

/** As a process stores it whose lists have lacked the row for a minute. */
function switchedOff(since: string, record: History = RECORD): History {
  const off = { since: at(since), timing: record.schedule }
  const row = { ...ROW, listedAt: at(since) + MINUTE, off }
  return { ...record, schedule: MANUAL_TIMING, nextTick: null, row }
}

let own: ReturnType<typeof singleRow>

function startProcess(time: string, listing: Listing): void {
  own = singleRow(listing, at(time))
}

function list(lists: Record<string, Listing>): void {
  for (const [time, listing] of Object.entries(lists)) own.list(listing, at(time))
}

function planAt(time: string, stored: History, { hasSlot = true, resumedAt = 0 } = {}) {
  const row = own.row.listed
  const times = { nowMs: at(time), dueBy: at(time), scheduledAt: row.responsibleSince }
  const rest = { watchedMs: 0, isRegistered: true, ownIdentity: undefined, controls: undefined }
  return planRow(stored, { row, hasSlot, resumedAt, local: { ...times, ...rest } })
}

beforeEach(() => startProcess('07:30', HOURLY))

describe('1. Yield', () => {
  const decided = { ...RECORD, row: { ...ROW, listedAt: at('09:01') } }

  it.each([
    ['another timing', HALF_HOURLY],
    ['no timing', OFF],
  ])('changes nothing if a list with %s is no later than the deciding one', (_, listing) => {
    list({ '09:01': listing })
    expect(planAt('09:02', decided)).toEqual({ history: decided, wakeAt: at('09:01') + 1 })
  })

  it('does not take a later list that lacks the row for a confirmation', () => {
    list({ '09:00': HALF_HOURLY, '09:02': MISSING })
    expect(planAt('09:02', decided).history).toBe(decided)
  })

  it('starts a tick with an older list if that agrees with the record', () => {
    list({ '09:00:30': HOURLY })
    expect(planAt('09:02', decided).start?.tick).toBe(at('09:00'))
  })
})

describe('2. Stay off', () => {
  it('changes nothing in a record that is off', () => {
    const stored = switchedOff('08:10')
    list({ '09:30': OFF })
    expect(planAt('09:30', stored).history).toBe(stored)
  })

  it('creates no record', async () => {
    const t = new Tenants()
    t.table = [{ id: 'a', cron: null }]
    t.start()
    await t.until(MINUTE)
    expect(await t.observer.jobs()).toEqual([])
  })
})

describe('3. Switch off', () => {
  it('skips the due tick as paused, and keeps the cursor and the retry', () => {
    list({ '08:59:50': MISSING, '09:00:20': MISSING })
    const { history, start } = planAt('09:00:20', FAILED)
    expect(start).toBeUndefined()
    expect(offOf(history)).toEqual({ since: at('08:59:50'), timing: { everyMs: HOUR } })
    expect(history).toMatchObject({
      skipped: [skip('09:00', 'paused')],
      cursor: at('08:00'),
      runs: FAILED.runs,
    })
  })
})

describe('4. Reopen', () => {
  it('runs the tick of an edit that a starting process has skipped as changed', () => {
    const survivor = own
    list({ '08:29:40': HOURLY, '08:30:10': HALF_HOURLY })
    startProcess('08:30:05', HALF_HOURLY)
    const stored = planAt('08:30:05', RECORD).history
    expect(stored.skipped).toEqual([skip('08:30', 'changed')])
    own = survivor
    const { history, start } = planAt('08:30:10', stored)
    expect(start?.tick).toBe(at('08:30'))
    expect(history.skipped).toEqual([])
  })

  it('runs the first tick of a row that a starting process has registered after it', () => {
    const stored = { ...RECORD, runs: [], createdAt: at('08:01'), cursor: at('08:01') }
    list({ '08:02': HOURLY })
    expect(planAt('08:02', stored).start?.tick).toBe(at('08:00'))
  })

  it('skips that tick as missed if a requested run has done its work meanwhile', () => {
    const runs = [runOf(at('08:01:30'), { manual: true })]
    const stored = { ...RECORD, runs, createdAt: at('08:01'), cursor: at('08:01') }
    list({ '08:02': HOURLY })
    const { history, start } = planAt('08:02', stored)
    expect(start).toBeUndefined()
    expect(history.skipped).toEqual([skip('08:00', 'missed')])
    expect(planAt('08:03', history).history).toBe(history)
  })

  it('reopens the first tick of a row that is off by mistake only in the plan after the undo', () => {
    const registered = { ...RECORD, runs: [], createdAt: at('08:01'), cursor: at('08:01') }
    const stored = switchedOff('08:02', registered)
    list({ '08:04': HOURLY })
    expect(planAt('08:04', stored)).toEqual({ history: stored, wakeAt: at('08:18') })
    list({ '08:18': HOURLY })
    const undone = planAt('08:18', stored)
    expect([offOf(undone.history), undone.start]).toEqual([undefined, undefined])
    expect(planAt('08:18', undone.history).start?.tick).toBe(at('08:00'))
  })
})

describe('5. Undo', () => {
  it('switches the record on after graceMs', () => {
    list({ '08:26': HOURLY })
    expect(offOf(planAt('08:26', switchedOff('08:10')).history)).toBeUndefined()
  })

  it('switches it on earlier to run a tick, and withdraws the skip of that tick', () => {
    const stored = { ...switchedOff('08:59:30'), skipped: [skip('09:00', 'paused')] } as History
    list({ '09:01': HOURLY })
    const { history, start } = planAt('09:01', stored)
    expect(start?.tick).toBe(at('09:00'))
    expect(history.skipped).toEqual([])
  })

  it('switches it on earlier to store an edit', () => {
    list({ '08:19': HOURLY, '08:20': HALF_HOURLY })
    const { history } = planAt('08:20', switchedOff('08:10'))
    expect(history).toMatchObject({ schedule: { everyMs: 30 * MINUTE }, nextTick: at('08:30') })
  })
})

describe('6. Return', () => {
  it.each([
    ['is off', switchedOff('08:10', FAILED)],
    ['has stayed on', FAILED],
  ])('gives up the tick and the retry of the absence if the record %s', (_, stored) => {
    list({ '08:10': OFF, '09:10': OFF, '09:11': HOURLY })
    const { history, start } = planAt('09:11', stored)
    expect(start).toBeUndefined()
    expect(pendingRetries(history)).toEqual([])
    expect(history).toMatchObject({ skipped: [skip('09:00', 'paused')], nextTick: at('10:00') })
  })

  it('runs a tick from after the last list in which the row was off', () => {
    list({ '08:10': OFF, '08:59:50': OFF, '09:00:20': HOURLY })
    expect(planAt('09:00:20', switchedOff('08:10')).start?.tick).toBe(at('09:00'))
  })

  it('gives up the ticks before its own first list if it has not seen the absence', () => {
    startProcess('09:02', HOURLY)
    expect(planAt('09:02', switchedOff('08:10')).history.skipped).toEqual([skip('09:00', 'paused')])
  })

  it('runs a tick from after the only list in which the row was off', () => {
    list({ '08:59:50': OFF })
    const stored = planAt('08:59:50', RECORD).history
    list({ '09:00:20': HOURLY })
    expect(planAt('09:00:20', stored).start?.tick).toBe(at('09:00'))
  })

  it('sees no mistake in an absence that began with its own first list', () => {
    startProcess('08:10', HOURLY)
    list({ '08:20': HOURLY })
    expect(offOf(planAt('08:20', switchedOff('08:10')).history)).toBeUndefined()
  })

  it('gives up the tick of an absence if the job has never run', () => {
    list({ '08:10': OFF, '09:10': OFF, '09:11': HOURLY })
    const { history } = planAt('09:11', { ...RECORD, runs: [] })
    expect(history.skipped).toEqual([skip('09:00', 'paused')])
  })

  it.each(['08:10', '08:20'])(
    'ignores an absence since 08:10 if another process had the row at %s',
    (time) => {
      list({ '08:10': OFF, '09:10': OFF, '09:11': HOURLY })
      const stored = { ...RECORD, row: { ...ROW, listedAt: at(time) } }
      expect(planAt('09:11', stored).start?.tick).toBe(at('09:00'))
    },
  )

  const startedAt = (time: string, fields = {}) =>
    runOf(at('08:00'), { startedAt: at(time), ...fields })

  it.each(['08:10', '09:10'])(
    'gives up the tick of an absence if a run that was due before it has started at %s',
    (time) => {
      list({ '08:10': OFF, '09:10': OFF, '09:11': HOURLY })
      const { history, start } = planAt('09:11', { ...RECORD, runs: [startedAt(time)] })
      expect([start, history.skipped]).toEqual([undefined, [skip('09:00', 'paused')]])
    },
  )

  it.each([
    ['was due in it', [runOf(at('08:10'))]],
    ['was requested in it', [startedAt('08:20', { requestedAt: at('08:10') })]],
    [
      'has followed another in it',
      [startedAt('08:20', { attempt: 2 }), startedAt('08:09', { durationMs: MINUTE })],
    ],
    ['has started after it', [startedAt('09:10:30')]],
  ])('ignores an absence if a run %s', (_, runs) => {
    list({ '08:10': OFF, '09:10': OFF, '09:11': HOURLY })
    expect(planAt('09:11', { ...RECORD, runs }).start?.tick).toBe(at('09:00'))
  })

  it('keeps the retry of a run that has started while its own lists lacked the row', () => {
    list({ '08:10': MISSING, '08:15': MISSING, '09:10': MISSING, '09:11': HOURLY })
    const runs = [startedAt('08:11', { outcome: 'failed', retries: 1 })]
    const { history, start } = planAt('09:11', { ...RECORD, runs })
    expect([start, history.skipped]).toMatchObject([{ tick: at('08:00'), attempt: 2 }, []])
  })

  it('gives up the ticks of an outage of its lists that has hidden the absence', () => {
    own.list(HOURLY, at('09:02'), true)
    expect(planAt('09:02', switchedOff('08:10')).history.skipped).toEqual([skip('09:00', 'paused')])
  })

  it('drops a request from the very end of the absence', () => {
    const requests = [{ requestedAt: at('08:20'), tick: at('08:20') }]
    list({ '08:10': OFF, '08:20': OFF, '08:22': HOURLY })
    const { history, start } = planAt('08:22', { ...RECORD, controls: { revision: 1, requests } })
    expect(start).toBeUndefined()
    expect(history.controls?.requests).toEqual([])
  })

  it('stores no cancellation if the only request is from after the absence', () => {
    const requests = [{ requestedAt: at('08:21'), tick: at('08:21') }]
    const stored = { ...RECORD, controls: { revision: 1, requests } }
    list({ '08:10': OFF, '08:20': OFF, '08:22': HOURLY })
    expect(planAt('08:22', stored, { hasSlot: false }).history).toBe(stored)
  })
})

describe('7. Wait for the row', () => {
  it.each([MISSING, INVALID])('starts and skips nothing while it is $phase', (listing) => {
    list({ '10:00': HOURLY, '10:00:10': listing })
    for (const stored of [RECORD, FAILED]) {
      const { history, start } = planAt('10:00:10', stored)
      expect(start).toBeUndefined()
      expect(history).toBe(stored)
    }
  })
})

describe('8. Queue the edit', () => {
  it('stores the edit beside the old timing, whose tick starts first', () => {
    list({ '09:05': HOURLY, '09:06': HALF_HOURLY })
    const { history, start } = planAt('09:06', RECORD)
    expect(start?.tick).toBe(at('09:00'))
    expect(history).toMatchObject({
      schedule: { everyMs: HOUR },
      row: { edit: { since: at('09:05'), timing: { everyMs: 30 * MINUTE } } },
    })
  })

  it('withdraws the edit if a later list has the old timing again', () => {
    list({ '09:05': HOURLY, '09:06': HALF_HOURLY })
    const queued = planAt('09:06', RECORD, { hasSlot: false }).history
    expect(queued.row?.edit).toBeDefined()
    list({ '09:07': HOURLY })
    expect(planAt('09:07', queued, { hasSlot: false }).history).toEqual(RECORD)
  })
})

describe('9. Apply the edit', () => {
  it('runs a new tick from after the last list with the old timing', () => {
    list({ '08:29:50': HOURLY, '08:30:20': HALF_HOURLY })
    expect(planAt('08:30:20', RECORD).start?.tick).toBe(at('08:30'))
  })

  it('skips an old tick from after that list as changed', () => {
    list({ '08:59:50': HOURLY, '09:00': on(2 * HOUR) })
    const { history, start } = planAt('09:00', RECORD)
    expect(start).toBeUndefined()
    expect(history).toMatchObject({ skipped: [skip('09:00', 'changed')], nextTick: at('10:00') })
  })

  it('skips the latest new tick as changed if its first list already had the edit', () => {
    startProcess('08:32', HALF_HOURLY)
    const { history, start } = planAt('08:32', RECORD)
    expect(start).toBeUndefined()
    expect(history).toMatchObject({ skipped: [skip('08:30', 'changed')], nextTick: at('09:00') })
  })
})

describe('10. Plan', () => {
  it('starts the latest tick up to its list, and skips earlier ones as missed', () => {
    list({ '10:59:59': HOURLY })
    const { history, start } = planAt('11:00:01', RECORD)
    expect(start?.tick).toBe(at('10:00'))
    expect(history.skipped).toEqual([skip('09:00', 'missed')])
  })

  it('runs a tick at which the row was missing for less than refreshMs', () => {
    list({ '09:00': MISSING, '09:00:29': MISSING, '09:00:35': HOURLY })
    expect(planAt('09:00:35', RECORD).start?.tick).toBe(at('09:00'))
  })

  it('waits for the next tick if nothing is due', () => {
    list({ '08:30': HOURLY })
    expect(planAt('08:30', RECORD)).toEqual({ history: RECORD, wakeAt: at('09:00') })
  })
})

describe('11. Hold back', () => {
  const longRun = { ...RECORD, runs: [runOf(at('08:00'), { durationMs: HOUR + MINUTE })] }

  it.each([
    ['a slot', '09:02', RECORD, false, at('09:00')],
    ['a list from after the tick', '08:59:59', RECORD, true, at('09:00')],
    ['a list from after the previous run', '09:01', longRun, true, at('09:01') + 1],
  ])('starts nothing without %s', (_, listedAt, stored, hasSlot, wakeAt) => {
    list({ [listedAt]: HOURLY })
    expect(planAt('09:02', stored, { hasSlot })).toEqual({ history: stored, wakeAt })
  })

  it('still stores an edit', () => {
    list({ '08:29:50': HOURLY, '08:30:20': HALF_HOURLY })
    expect(planAt('08:30:20', RECORD, { hasSlot: false }).history.nextTick).toBe(at('08:30'))
  })
})

describe('12. Postpone the undo', () => {
  it.each([
    ['has run', RECORD],
    ['has never run', { ...RECORD, runs: [] }],
  ])('leaves the record of a job that %s off until graceMs has passed', (_, record) => {
    const stored = switchedOff('08:10', record)
    list({ '08:20': HOURLY })
    expect(planAt('08:20', stored)).toEqual({ history: stored, wakeAt: at('08:26') })
  })
})

describe('13. Stamp', () => {
  it('stores the time of the list that has changed the timing', () => {
    list({ '08:19': HOURLY, '08:20': HALF_HOURLY })
    expect(planAt('08:21', RECORD).history.row).toEqual({ ...ROW, listedAt: at('08:20') })
  })

  it('keeps that time while the timing stays', () => {
    list({ '09:00': HOURLY })
    const { history, start } = planAt('09:00', RECORD)
    expect([start?.tick, history.row]).toEqual([at('09:00'), ROW])
  })
})

describe('14. Renew the retries', () => {
  const requestedAt = at('08:20') + 1

  it.each([
    ['gets a second series after a deferral', 3, '08:20', 5],
    ['gets no more than a second series', 6, '08:20', 5],
    ['gets none if the deferral had ended before it', 3, '08:19:59', undefined],
  ])('a rerun %s', (_, attempt, resumed, retries) => {
    const failed = runOf(at('08:00'), { outcome: 'failed', attempt, retries: 2 })
    const controls = { revision: requestedAt, requests: [{ requestedAt, tick: at('08:00') }] }
    list({ '08:21': HOURLY })
    own.row.listed.settings = { ...own.row.settings, retries: 2 }
    const stored = { ...RECORD, runs: [failed], controls }
    const { start } = planAt('08:21', stored, { resumedAt: at(resumed) })
    expect([start?.attempt, start?.retries]).toEqual([attempt + 1, retries])
  })
})

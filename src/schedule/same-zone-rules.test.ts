/** With the same rules everywhere, no tick may be taken for the twin of another. */
import { type Holdfast, type HoldfastOptions } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import { records, warningsOf } from '../../test/support/jobs/jobs.ts'
import { HOUR, Tenants } from '../../test/support/jobs/tenants.ts'
import { at, formatTick } from '../../test/support/jobs/zone-rules.ts'
import type { Clock } from '../core/contract/clock.ts'

/** It has the offset of UTC. */
const ZONE = 'Africa/Abidjan'

let t: Tenants
let runs: string[]
beforeEach(async () => {
  t = new Tenants()
  runs = []
  await t.until(at('08:57'))
})

afterEach(() => {
  expect(t.warnings.filter((text) => text.includes('zone data'))).toEqual([])
})

function start(cron: string, timezone: string, options: HoldfastOptions = {}): Holdfast {
  const holdfast = warningsOf(t.machine(options), t.warnings)
  schedule(holdfast, 'job', { cron, timezone }, ({ tick }) => void runs.push(formatTick(tick)))
  return holdfast
}

/** The clock of a process whose timers cannot fire between two times. */
function suspended(from: number, until: number): Clock {
  return {
    now: () => t.clock.now(),
    setTimer(action, ms) {
      const dueAt = t.clock.now() + ms
      return t.clock.setTimer(action, dueAt >= from && dueAt < until ? until - t.clock.now() : ms)
    },
  }
}

it.each([
  ['0 14 * * *', 'UTC', '14:00'],
  ['0 10 * * *', ZONE, '10:00'],
  ['30 9 * * *', ZONE, '09:30'],
])('runs a due tick and that of an edit to %s in %s during data loss', async (cron, zone, tick) => {
  const old = start('0 9 * * *', zone, { clock: suspended(at('08:59:30'), at('09:00:20')) })
  await t.until(at('09:00:10')).then(() => t.loseHistories())
  start(cron, zone)
  await t.until(at('09:01'))
  await t.finish(old.close())
  await t.until(at('15:00'))
  expect(runs).toEqual(['09:00', tick])
})

it('runs a tick that is handed back after an edit, and that of the edit', async () => {
  const old = start('0 9 * * *', ZONE)
  await t.until(at('08:59:50'))
  const store = records(old)
  const write = store.write.bind(store)
  const lost = new Error('The connection was lost.')
  vi.spyOn(store, 'write').mockImplementationOnce(async (...claim) => {
    await write(...claim)
    vi.spyOn(store, 'write').mockRejectedValue(lost)
    vi.spyOn(store, 'read').mockRejectedValue(lost)
    throw lost
  })
  await t.until(at('09:01'))
  start('30 9 * * *', ZONE)
  await t.until(at('09:02'))
  expect([runs, (await t.report()).nextTick]).toEqual([[], at('09:30')])
  vi.restoreAllMocks()
  await t.until(at('09:04'))
  await t.finish(old.close())
  await t.until(at('10:00'))
  expect(runs).toEqual(['09:00', '09:30'])
})

it('runs close ticks, and an edit by one hour, when daylight saving time ends', async () => {
  // At 01:00 UTC, Lisbon's clocks go back from 02:00 to 01:00.
  t.offsetMs = Date.parse('2024-10-26T22:30Z') - t.clock.now()
  const crons = {
    hourly: '0 * * * *',
    pair: '0 1,2 * * *',
    half: '0,30 1 * * *',
    edited: '0 0 * * *',
  }
  const ticks: Record<string, string[]> = { hourly: [], pair: [], half: [], edited: [] }
  t.job = ({ row, tick }) => {
    ticks[`${row.id}`]?.push(tick.toISOString().slice(11, 16))
    if (row.id === 'edited') crons.edited = '0 1 * * *'
  }
  const timezone = 'Europe/Lisbon'
  t.start({ list: () => Object.entries(crons).map(([id, cron]) => ({ id, cron, timezone })) })
  await t.clock.advance(4 * HOUR)
  expect(ticks).toEqual({
    hourly: ['23:00', '00:00', '01:00', '02:00'],
    pair: ['00:00', '02:00'],
    half: ['00:00', '00:30'],
    edited: ['23:00', '00:00'],
  })
  expect(await t.complaints()).toEqual([])
})

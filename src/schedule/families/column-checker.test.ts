import { nextTicks } from 'holdfast/schedule'
import { afterEach, expect, it, vi } from 'vitest'
import { HOUR, MINUTE, many, ONE, Tenants } from '../../../test/support/jobs/tenants.ts'
import { ColumnChecker } from './column-checker.ts'

const ZONE = 'America/New_York'

afterEach(() => vi.restoreAllMocks())

function check(...rows: object[]) {
  const checker = new ColumnChecker()
  for (const row of rows) checker.check(row)
  return checker.found
}

it.each(['timeZone', 'time_zone', 'TIMEZONE', 'tz', 'timezone_name', 'timzone'])(
  'finds a zone in the column %s, even if the first row has none',
  (column) => {
    const rows = [null, ZONE, ZONE].map((zone) => ({ cron: ONE, [column]: zone }))
    expect(check(...rows)).toEqual([{ column, field: 'timezone' }])
  },
)

it.each([
  [{ cron: null, every_ms: HOUR }, 'every_ms', 'everyMs'],
  [{ cron: null, everyms: '3600000' }, 'everyms', 'everyMs'],
  [{ everyMs: null, cron_expression: ONE }, 'cron_expression', 'cron'],
])('finds the timing of %j', (row, column, field) => {
  expect(check(row)).toEqual([{ column, field }])
})

it.each([
  { cron: ONE, timezone: ZONE, time_zone: ZONE },
  { cron: ONE, timezone: null, timeZone: ZONE },
  { cron: ONE, tz: '', zone: 'eu-1', intervalMs: 5, cronExpression: ONE },
  { everyMs: HOUR, timeZone: ZONE },
  { everyMs: HOUR, cron_expression: ONE },
  { cron: null, every_ms: null, timeZone: ZONE, every() {} },
])('finds nothing in %j', (row) => {
  expect(check(row)).toEqual([])
})

it('reads inherited getters, and tolerates one that throws', () => {
  class Model {
    cron = ONE
    get tz(): string {
      throw new Error('The column is not loaded.')
    }
    get timeZone() {
      return ZONE
    }
  }
  expect(check(new (class extends Model {})())).toEqual([{ column: 'timeZone', field: 'timezone' }])
})

it.each([{ everyMs: HOUR }, { cron: ONE, timezone: ZONE }])(
  'does not enumerate the columns of the complete row %j',
  (row) => {
    const ownKeys = vi.fn(Reflect.ownKeys)
    check(new Proxy(row, { ownKeys }))
    expect(ownKeys).not.toHaveBeenCalled()
  },
)

it('enumerates the columns of a model once for all of its rows', () => {
  const ownKeys = vi.fn(Reflect.ownKeys)
  const model = new Proxy({ cron: ONE }, { ownKeys })
  check(Object.create(model) as object, Object.create(model) as object)
  expect(ownKeys).toHaveBeenCalledOnce()
})

it('makes scheduleEach warn once, and moves no tick', async () => {
  const t = new Tenants()
  t.table = many(2).map((row) => ({ ...row, time_zone: ZONE }))
  t.start()
  await t.until(2 * MINUTE)
  expect((await t.row('0')).nextTick).toBe(HOUR)
  expect(await t.complaints()).toEqual([
    expect.stringMatching(/^job-list: .* of "r" .*"time_zone".* Did you mean timezone\? .* UTC/),
  ])
})

it('makes nextTicks warn once, and moves no tick', () => {
  const emit = vi.spyOn(process, 'emitWarning').mockImplementation(() => {})
  const timing = { cron: ONE, timeZone: ZONE }
  for (const _ of [1, 2]) expect(nextTicks(timing, 1, new Date(0))).toEqual([new Date(HOUR)])
  expect(emit.mock.calls.map(([text]) => text)).toEqual([
    expect.stringMatching(/nextTicks.*"timeZone".* Did you mean timezone\?/),
  ])
})

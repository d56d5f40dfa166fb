import { expect, it } from 'vitest'
import { ONE } from '../../../test/support/jobs/tenants.ts'
import { RowParser } from './row-parser.ts'

function parse(list: unknown[], previous?: RowParser): RowParser {
  const parser = new RowParser('r', previous)
  for (const row of list) parser.add(row)
  return parser
}

const rowsOf = ({ rows }: RowParser) => [...rows.values()]
const ticksOf = (parser: RowParser) => rowsOf(parser).map((row) => row.phase === 'on' && row.ticks)

it.each(['acme', 0, 7n])('names a job after the id %s', (id) => {
  expect(rowsOf(parse([{ id, cron: ONE }]))).toMatchObject([{ name: `r:${id}`, id, phase: 'on' }])
})

it.each([[null], [{}], [{ id: '' }], [{ id: Number.NaN }], [{ id: {} }]])(
  'reports %j under the name of the family, as a row without an id',
  (row) => {
    const error = { message: expect.stringMatching(/^Each row needs an id/) }
    expect(rowsOf(parse([row]))).toMatchObject([{ name: 'r', phase: 'invalid', error }])
  },
)

it('runs neither of two rows whose ids give the same name', () => {
  expect(rowsOf(parse([1, '1'].map((id) => ({ id, cron: ONE }))))).toMatchObject([
    { name: 'r:1', phase: 'invalid', error: { message: expect.stringMatching(/more than once/) } },
  ])
})

it('checks each timing once, and not again for the next list', () => {
  const list = ['a', 'b'].map((id) => ({ id, cron: ONE }))
  const first = parse(list)
  expect(new Set([...ticksOf(first), ...ticksOf(parse(list, first))]).size).toBe(1)
})

it('does not take an invalid timing for a valid one that prints the same', () => {
  const list = [1000, [1000], null].map((everyMs, id) => ({ id, everyMs }))
  expect(rowsOf(parse(list)).map(({ phase }) => phase)).toEqual(['on', 'invalid', 'off'])
})

it.each([
  [[{ id: 1, cron: null }, { id: 2 }], true],
  [[{ id: 1, everyMs: null }], true],
  [[{ id: 1, schedule: ONE }], false],
])('tells rows that are off from a misnamed column: %j', (list, hasField) => {
  expect(parse(list).hasTimingField).toBe(hasField)
})

it("does not apply one row's invalid zone to a row without a zone", () => {
  const list = [['null'], null].map((timezone, id) => ({ id, cron: ONE, timezone }))
  expect(rowsOf(parse(list)).map(({ phase }) => phase)).toEqual(['invalid', 'on'])
})

it.each([
  [{ id: 1, cron: '', timezone: '' }, /^cron is blank.* use null/],
  [{ id: 1, cron: ' ', everyMs: 60_000 }, /^cron is blank.* use null/],
  [{ id: 1, cron: ONE, timezone: '' }, /^timezone is blank.* use null for UTC/],
  [{ id: 1, cron: ONE, everyMs: '' }, /^everyMs is blank.* use null/],
  [{ _id: {}, cron: ONE }, /The row has _id, so add id: String\(row._id\)/],
  [{ id: {}, cron: ONE }, /got an object. Convert it to a string/],
])('names the cause and the remedy for %j', (row, message) => {
  expect(rowsOf(parse([row]))).toMatchObject([
    { error: { message: expect.stringMatching(message) } },
  ])
})

it('ignores a blank zone in a row without cron', () => {
  const list = [null, 60_000].map((everyMs, id) => ({ id, cron: null, timezone: '', everyMs }))
  expect(rowsOf(parse(list)).map(({ phase }) => phase)).toEqual(['off', 'on'])
})

it.each([1000n, '1000', '1000.000000'])(
  'reads the interval %o of a bigint or numeric column',
  (everyMs) => {
    const [row] = rowsOf(parse([{ id: 1, everyMs }]))
    expect(row).toMatchObject({ phase: 'on', ticks: { timing: { everyMs: 1000 } } })
  },
)

it.each(['1000.5', '1e3', '0x10', ' 1000', '-1000', '0', 0n, 2n ** 64n])(
  'rejects the interval %o',
  (everyMs) => {
    expect(rowsOf(parse([{ id: 1, everyMs }]))[0]?.phase).toBe('invalid')
  },
)

import { expect, it } from 'vitest'
import { many, ONE, Tenants } from '../../../test/support/jobs/tenants.ts'
import { MAX_ROWS } from '../options/options.ts'

const TWO = '0 2 * * *'

it('adds no row beyond the limit, but applies edits and replacements', async () => {
  const t = new Tenants()
  // Invalid rows count towards the limit, but start no loop, which keeps this test short.
  const filler = many(MAX_ROWS - 1, 'soon')
  const reports: unknown[] = []
  t.table = [{ id: 'a', cron: ONE }, ...filler, { id: 'b', cron: ONE }]
  t.start({
    refreshMs: 1000,
    onError: (error, context) => context.id === undefined && reports.push([error, context]),
  })
  await t.until(500)
  const error = new RangeError('list() returned 50001 rows, and the limit is 50000.')
  expect(reports).toEqual([[error, { name: 'r' }]])
  expect(await t.observer.jobs()).toMatchObject([{ name: 'r:a' }])

  t.table[0] = { id: 'a', cron: TWO }
  await t.until(1500)
  expect(await t.observer.jobs()).toMatchObject([{ name: 'r:a', schedule: { cron: TWO } }])

  t.table.shift()
  await t.until(2500)
  expect(await t.row('b')).toBeDefined()
})

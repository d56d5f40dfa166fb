import { scheduleEach } from 'holdfast/schedule'
import { beforeEach, expect, it } from 'vitest'
import { HOUR, MINUTE, many, Tenants } from '../../../test/support/jobs/tenants.ts'

const GUESSES = /Check that a process calls scheduleEach .* if list fails/

let t: Tenants
beforeEach(() => {
  t = new Tenants()
})

it('names the failing list as the cause of the overdue rows of that family only', async () => {
  let isBroken = false
  t.start({ list: () => (isBroken ? Promise.reject(new Error('no such column')) : many(2)) })
  const other = scheduleEach(t.machine(), 's', { list: () => many(1) }, () => {})
  await t.until(HOUR - MINUTE)
  isBroken = true
  await t.finish(other.stop())
  await t.until(HOUR + 16 * MINUTE)
  const [list, ...rows] = (await t.observer.status()).problems
  expect(list).toMatchObject({ title: 'Rows not listed', cause: expect.stringMatching(/column$/) })
  const advice = 'Fix the query of "r" or its database. To catch up, request a run.'
  expect(rows).toMatchObject([
    { names: ['r:0'], cause: list?.cause, advice },
    { names: ['r:1'], cause: list?.cause, advice },
    { names: ['s:0'], cause: 'a tick has not started', advice: expect.stringMatching(GUESSES) },
  ])
})

it('names startDeadlineMs for a tick that was skipped as late, during and after a deferral', async () => {
  t.start({ startDeadlineMs: 30 * MINUTE })
  await t.until(HOUR - MINUTE)
  await t.finish(t.observer.deferFamily('r'))
  await t.until(HOUR + 50 * MINUTE)
  expect((await t.row()).skipped).toMatchObject([{ reason: 'late' }])
  const command = 'holdfast jobs --run-now r:a --if-tick 1970-01-01T01:00:00Z'
  const [during] = (await t.observer.status()).problems
  expect(during).toMatchObject({ cause: 'a tick was missed or late', command })
  expect(during?.advice).toMatch(
    /^The tick passed its startDeadlineMs.* when the family is resumed/,
  )
  expect(during?.advice).not.toMatch(GUESSES)
  await t.finish(t.observer.resumeFamily('r'))
  await t.clock.advance(MINUTE)
  const [after] = (await t.observer.status()).problems
  expect(after).toMatchObject({ command, advice: expect.stringMatching(GUESSES) })
  expect(after?.advice).toMatch(/^The tick passed its startDeadlineMs/)
})

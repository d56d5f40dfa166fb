// The worked examples of docs/reference/jobs.md and tenants.md, with their times.
import { runTick, schedule } from 'holdfast/schedule'
import { beforeEach, describe, expect, it } from 'vitest'
import { warningsOf } from '../support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE, Tenants } from '../support/jobs/tenants.ts'

let t: Tenants
beforeEach(() => {
  t = new Tenants()
})

const time = (text: string): number => Date.parse(`1970-01-01T${text}Z`)
const until = (text: string): Promise<void> => t.until(time(text))
const NINE = '0 9 * * *'

describe('job rules', () => {
  it('runs the 02:00 tick after a rollback at 03:00', async () => {
    const ticks: number[] = []
    const start = (cron: string) =>
      schedule(warningsOf(t.machine(), []), 'j', { cron }, ({ tick }) => ticks.push(+tick))
    start('0 2 * * *')
    await until('01:00')
    const moved = start('0 20 * * *')
    await until('03:00')
    expect(ticks).toEqual([])
    await t.finish(moved.stop())
    start('0 2 * * *')
    await until('03:05')
    expect(ticks).toEqual([time('02:00')])
  })

  it('falls one tick behind after an early trigger has missed a call', async () => {
    const ticks: number[] = []
    for (const call of ['08:58:55', '08:59:55', '09:01:55', '09:02:55']) {
      await until(call)
      const job = ({ tick }: { tick: Date }) => ticks.push(+tick)
      await t.finish(runTick(t.machine(), 'j', { cron: '* * * * *' }, job))
    }
    expect(ticks).toEqual(['08:59', '09:00', '09:01', '09:02'].map(time))
  })

  it("takes a call at 01:55 for yesterday's tick", async () => {
    const options = { cron: '0 2 * * *' }
    const call = () => t.finish(runTick(warningsOf(t.machine(), []), 'j', options, () => {}))
    await until('02:00')
    await call()
    await t.until(DAY + time('01:55'))
    expect(await call()).toMatchObject({ ran: false, reason: 'already-ran' })
  })
})

describe('tenant rules', () => {
  const skipOf = async (tick: string) =>
    (await t.row()).skipped.find(({ to }) => to === time(tick))?.reason

  beforeEach(async () => {
    t.table = [{ id: 'a', cron: NINE }]
    await until('07:30')
  })

  it('runs the 09:00 tick of a row that is switched on at 09:00:10', async () => {
    t.table = [{ id: 'a', cron: null }]
    await until('08:59:50')
    t.start()
    await until('09:00:10')
    t.table = [{ id: 'a', cron: NINE }]
    await until('09:00:21')
    expect(t.starts).toEqual(['a@9'])
  })

  it('runs the 09:00 tick of a row that is absent from 08:59:50 to 09:00:10', async () => {
    t.start()
    await until('08:59:50')
    t.table = [{ id: 'other', cron: null }]
    await until('09:00:10')
    t.table = [{ id: 'a', cron: NINE }]
    await until('09:02')
    expect(t.starts).toEqual(['a@9'])
  })

  it('skips the tick of an edit during downtime as changed', async () => {
    t.table = [{ id: 'a', cron: '0 18 * * *' }]
    const old = t.start()
    await until('08:00')
    await t.finish(old.stop())
    t.table = [{ id: 'a', cron: NINE }]
    await until('09:02')
    t.start()
    await until('09:05')
    expect([t.starts, await skipOf('09:00')]).toEqual([[], 'changed'])
  })

  it('keeps the original timing until the second edit', async () => {
    t.table = [{ id: 'a', cron: '0 8 * * *' }]
    t.start()
    await until('07:50')
    await t.finish(t.observer.deferFamily('r'))
    await until('08:10')
    t.table = [{ id: 'a', cron: NINE }]
    await until('09:10')
    t.table = [{ id: 'a', cron: '0 12 * * *' }]
    await until('09:20')
    await t.finish(t.observer.resumeFamily('r'))
    await until('12:01')
    expect(t.starts).toEqual(['a@8', 'a@12'])
  })

  it('skips 09:00 as paused on a worker that missed the time off', async () => {
    const fails = (): boolean => t.clock.now() >= time('07:55') && t.clock.now() < time('09:02')
    t.start({ list: () => (fails() ? Promise.reject(new Error('down')) : t.table) })
    const other = t.start()
    await until('08:00')
    t.table = [{ id: 'a', cron: null }]
    await until('08:10')
    await t.finish(other.stop())
    await until('08:50')
    t.table = [{ id: 'a', cron: NINE }]
    await until('09:10')
    expect([t.starts, await skipOf('09:00')]).toEqual([[], 'paused'])
  })

  it.each([
    [[false], 4],
    [[true], 6],
    [[true, true], 7],
    [[true, false], 7],
  ])('follows reruns that wait for a deferral, %j, up to attempt %i', async (reruns, last) => {
    t.job = () => Promise.reject(new Error('down'))
    t.start({ retries: 2 })
    await until('09:05')
    for (const defers of reruns) {
      if (defers) await t.finish(t.observer.deferFamily('r'))
      await t.finish(t.observer.retryFamily('r', { since: t.clock.now() - HOUR }))
      await t.finish(t.observer.resumeFamily('r'))
      await t.clock.advance(5 * MINUTE)
    }
    expect((await t.row()).runs[0]?.attempt).toBe(last)
  })
})

import { beforeEach, describe, expect, it, vi } from 'vitest'
import { records } from '../../../test/support/jobs/jobs.ts'
import { MINUTE, many, ONE, type Tenant, Tenants } from '../../../test/support/jobs/tenants.ts'

let t: Tenants
beforeEach(() => {
  t = new Tenants()
})

const AT_5_S = '5 0 0 * * *'
const fail = () => Promise.reject(new Error('boom'))

describe('a family with a tick after 5 s', () => {
  beforeEach(() => {
    t.table = [{ id: 'a', cron: AT_5_S }]
  })

  it('starts the waiting tick within one poll of resumeFamily', async () => {
    t.start()
    await t.until(1000).then(() => t.finish(t.observer.deferFamily('r')))
    await t.until(20_000)
    expect(t.starts).toEqual([])
    await t.settle(t.observer.resumeFamily('r'), 4000)
    expect(t.starts).toHaveLength(1)
  })

  it('reruns the failed tick within one poll of retryFamily', async () => {
    t.job = fail
    t.start()
    await t.until(7000)
    expect(t.starts).toHaveLength(1)
    await t.settle(t.observer.retryFamily('r', { since: 0 }), 4000)
    expect(t.starts).toHaveLength(2)
  })

  it('resolves stop only when the run has ended', async () => {
    t.job = () => t.work(3000)
    const handle = t.start()
    await t.until(6000)
    const stoppedAt = handle.stop().then(() => t.clock.now())
    expect(await t.settle(stoppedAt, 3000)).toBeGreaterThanOrEqual(8000)
  })

  it('runs a row that returns just after it was switched off', async () => {
    t.start({ refreshMs: 1000 })
    await t.until(500)
    t.table = []
    await t.until(2500)
    t.table = [{ id: 'a', cron: AT_5_S }]
    await t.until(7000)
    expect(t.starts).toHaveLength(1)
  })

  it('warns once every slot has been busy for longer than graceMs', async () => {
    t.table = many(2, AT_5_S)
    t.job = () => t.work(MINUTE)
    t.start({ concurrency: 1, graceMs: 2000, refreshMs: 1000 })
    await t.until(6900)
    expect(t.warnings).toEqual([])
    await t.until(10_000)
    expect(t.warnings).toEqual([expect.stringMatching(/^job-slots: .* concurrency of 1 for over/)])
  })
})

it('forgets a deleted row, and reports a failed run with the id of its successor', async () => {
  const onError = vi.fn()
  t.job = fail
  t.table = [{ id: '1', cron: 'soon' }]
  t.start({ refreshMs: 1000, onError })
  await t.until(500)
  t.table = []
  await t.until(3500)
  t.table = [{ id: 1, cron: AT_5_S }]
  await t.until(7000)
  const context = { name: 'r:1', id: 1, tick: new Date(5000), attempt: 1 }
  expect(onError.mock.lastCall).toEqual([new Error('boom'), context])
})

it('does not warn of idle slots if graceMs is 0', async () => {
  t.start({ graceMs: 0 })
  await t.until(1000)
  expect(t.warnings).toEqual([])
})

describe('runJob for a job that is off', () => {
  it.each([
    ['does not have the row', [], false],
    ['had the row, but has stopped', [{ id: 'a', cron: ONE }], true],
  ])('does not wait for a family that %s', async (_, rows, stops) => {
    const caller = t.start({ list: () => rows })
    await t.until(500)
    if (stops) await t.finish(caller.stop())
    t.start({ refreshMs: 1000 })
    await t.until(1000)
    t.table = [{ id: 'a', cron: null }]
    await t.until(5000)
    const settled = vi.fn()
    const running = caller.holdfast.runJob('r:a').then(settled)
    await t.clock.advance(500)
    expect(settled.mock.calls).toEqual([[{ status: 'unknown', off: true }]])
    await running
  })
})

describe('the warnings of a list', () => {
  it('name a misspelled column', async () => {
    t.table = [{ id: 'a', cron: ONE, time_zone: 'Europe/Berlin' } as Tenant]
    t.start()
    await t.until(1000)
    expect(t.warnings).toEqual([expect.stringMatching(/"time_zone".* Did you mean timezone\?/)])
  })

  it('name an ambiguous timing that follows an unambiguous one', async () => {
    t.table.push({ id: 'b', cron: '* 9 * * *' })
    t.start()
    await t.until(1000)
    expect(t.warnings).toEqual([expect.stringMatching(/^job-timing: Scheduled job "r:b"/)])
  })

  it('leave the remaining timings to the next list when the log is at its limit', async () => {
    t.table = many(2).map(({ id }) => ({ id, cron: `* ${id} * * MON` }))
    const { holdfast } = t.start({ refreshMs: 1000 })
    vi.spyOn(holdfast.runtime, 'warn').mockReturnValueOnce(false)
    await t.until(500)
    expect(t.warnings).toEqual([])
    await t.until(1500)
    expect(t.warnings).toEqual([expect.stringContaining('"r:0"'), expect.stringContaining('"r:1"')])
  })
})

it('does not store a failed read of the engine as a failure of list', async () => {
  // The list takes long enough for a write that the read before it would cause.
  const list = () => t.work(100).then(() => [])
  const store = records(t.start({ list, refreshMs: 1000 }).holdfast)
  await t.until(500)
  const write = vi.spyOn(store, 'write')
  vi.spyOn(store, 'read').mockImplementationOnce(fail)
  await t.until(5000)
  expect(t.errors).toEqual([expect.stringContaining('boom')])
  expect(write).not.toHaveBeenCalled()
})

describe('while list fails', () => {
  async function startFailing() {
    const replica = t.start({ list: () => (t.lists.length > 1 ? fail() : t.table) })
    await t.until(1000)
    return replica.holdfast
  }

  it('an idle row is still read once a minute, and no more often', async () => {
    const holdfast = await startFailing()
    await t.until(70_000)
    const read = vi.spyOn(records(holdfast), 'read')
    await t.until(130_000)
    expect(read.mock.calls.filter(([, name]) => name === 'r:a')).toHaveLength(1)
  })

  it('a lost record is restored soon after the engine grants its mutex again', async () => {
    const { engine } = await startFailing()
    await t.overwrite('r:a', '{}')
    const acquire = vi.spyOn(engine, 'acquire').mockImplementation(fail)
    await t.until(70_000)
    expect(await t.row()).toBeUndefined()
    acquire.mockRestore()
    await t.until(80_000)
    expect(await t.row()).toBeDefined()
  })
})

import { beforeEach, describe, expect, it, vi } from 'vitest'
import { records } from '../../../test/support/jobs/jobs.ts'
import { HOUR, MINUTE, ONE, Tenants } from '../../../test/support/jobs/tenants.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { CONTROLS_NAME, readControls } from '../../core/jobs/controls.ts'

let t: Tenants
let isDown: boolean
beforeEach(() => {
  t = new Tenants()
  isDown = true
})

const list = () => (isDown ? Promise.reject(new Error('permission denied')) : t.table)
const NOT_LISTED = ['Rows not listed: r']

describe('a list that fails', () => {
  it('is a problem after 30 s even if it has never worked, and clears by itself', async () => {
    t.start({ list })
    await t.until(29_000)
    expect(await t.problems()).toEqual([])
    await t.until(10 * MINUTE)
    const error = expect.stringMatching(
      /^"r" cannot list its rows in process .*: permission denied$/,
    )
    expect((await t.observer.status()).problems).toMatchObject([
      { type: 'jobs-unreadable', names: ['r'], error, cause: error, ageMs: 10 * MINUTE },
    ])
    isDown = false
    await t.clock.advance(7000)
    expect([await t.problems(), (await readControls(t.observer.runtime)).size]).toEqual([[], 0])
  })

  it('is stored about once a minute, however many processes fail', async () => {
    const spies = [1, 2, 3].map(() => vi.spyOn(records(t.start({ list }).holdfast), 'write'))
    await t.until(10 * MINUTE)
    expect(spies.flatMap((spy) => spy.mock.calls)).toHaveLength(9)
  })

  it('stays a problem beside a healthy process, even after that one has started', async () => {
    t.start({ list })
    await t.until(MINUTE)
    t.start()
    for (let check = 0; check < 30; check++) {
      await t.clock.advance(10_000)
      expect(await t.problems()).toEqual(NOT_LISTED)
    }
  })

  it('clears as soon as a deployment has fixed it', async () => {
    const broken = t.start({ list })
    await t.until(MINUTE).then(() => broken.stop())
    t.start()
    await t.clock.advance(1000)
    expect(await t.problems()).toEqual([])
  })

  it.each([0, 1])('clears three minutes after its process ends, beside %i others', async (n) => {
    if (n > 0) t.start()
    const broken = t.start({ list })
    await t.until(40_000).then(() => broken.stop())
    await t.until(3 * MINUTE)
    expect(await t.problems()).toEqual(NOT_LISTED)
    await t.until(4 * MINUTE)
    expect([await t.problems(), (await readControls(t.observer.runtime)).size]).toEqual([[], 1 - n])
  })

  it('does not disturb a deferral', async () => {
    isDown = false
    t.start({ list })
    await t.until(1000).then(() => t.finish(t.observer.deferFamily('r')))
    isDown = true
    await t.until(2 * MINUTE)
    isDown = false
    await t.until(3 * MINUTE)
    expect(await t.observer.status()).toMatchObject({ problems: [], deferredFamilies: [{}] })
  })
})

it('writes nothing to the shared record for a healthy family, or for a brief failure', async () => {
  const write = vi.spyOn(records(t.start({ list }).holdfast), 'write')
  await t.until(20_000)
  isDown = false
  await t.until(5 * MINUTE)
  expect(write.mock.calls.map(([{ name }]) => name)).toEqual(['r:a'])
})

it('reads only once for each list if the family has no rows', async () => {
  t.table = []
  const read = vi.spyOn(records(t.start().holdfast), 'read')
  await t.until(5 * MINUTE + 10_000)
  expect(read).toHaveBeenCalledTimes(t.lists.length - 1) // The first read precedes the spy.
})

it('runs the rows and reports their status if the shared record may not be read', async () => {
  await t.until(HOUR - MINUTE)
  const { holdfast } = t.start()
  const denied = new EngineError({
    engine: 'memory',
    operation: 'read',
    outcome: 'none',
    problem: 'denied',
    transient: false,
  })
  vi.spyOn(records(holdfast), 'read').mockImplementation((kind, name) =>
    name === CONTROLS_NAME ? Promise.reject(denied) : records(t.observer).read(kind, name),
  )
  await t.until(HOUR + 1000)
  const { problems, jobs } = await t.finish(holdfast.status())
  expect([t.starts, problems, jobs.length]).toEqual([['a@1'], [], 1])
})

describe('runJob for a row that is off', () => {
  beforeEach(() => {
    t.table = [{ id: 'a', cron: ONE }]
  })

  async function startOff() {
    const replica = t.start({}, [{ delayMs: 20 }])
    await t.until(10_000)
    t.table = [{ id: 'a', cron: null }]
    await t.until(MINUTE)
    return replica
  }

  it('starts it after refresh has listed it as on', async () => {
    const replica = await startOff()
    t.table = [{ id: 'a', cron: ONE }]
    const result = await t.finish(replica.refresh().then(() => replica.holdfast.runJob('r:a')))
    expect([result.status, t.starts.length]).toEqual(['started', 1])
  })

  it('does not wait if this process lists it as off too', async () => {
    const { holdfast } = await startOff()
    expect(await t.settle(holdfast.runJob('r:a'), 500)).toEqual({ status: 'unknown', off: true })
  })
})

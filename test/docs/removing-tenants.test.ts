import { type ScheduleRow, scheduleEach } from 'holdfast/schedule'
import { describe, expect, it } from 'vitest'
import { CONTROLS_NAME } from '../../src/core/jobs/controls.ts'
import { records } from '../support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE, many, ONE, Tenants } from '../support/jobs/tenants.ts'
import { importRecipe } from './recipe.ts'
import { finish, importWaitingRecipe } from './simulated-recipe.ts'

const LIVE = many(30)
const REMOVED = ['v', 'w', 'x', 'y', 'z'].map((id) => ({ id, cron: ONE }))

const startsOf = (rows: ScheduleRow[], hour = 1) => rows.map(({ id }) => `${id}@${hour}`).sort()

/** A worker has stored the jobs of these rows, and has stopped at 00:55. */
async function afterEarlierRelease(rows: ScheduleRow[]): Promise<Tenants> {
  const tenants = new Tenants()
  tenants.table = rows
  await tenants.until(50 * MINUTE)
  const worker = tenants.start()
  await tenants.until(55 * MINUTE)
  await finish(tenants, worker.stop())
  return tenants
}

async function switchOffRemoved(tenants: Tenants, list: () => unknown): Promise<string[]> {
  const recipe = await importWaitingRecipe(tenants, 'switchOffRemoved')
  return await finish(tenants, recipe(tenants.machine({ plan: [{ delayMs: 1 }] }), 'r', list))
}

describe('a new filter', () => {
  const plans = [...LIVE, ...REMOVED.map((row) => ({ ...row, plan: 'free' }))]

  it('leaves its rows overdue if it omits them, and their tick runs if they return', async () => {
    const tenants = await afterEarlierRelease([...LIVE, ...REMOVED])
    tenants.start({ list: () => LIVE })
    await tenants.until(HOUR + 20 * MINUTE)
    const { problems } = await tenants.observer.status()
    expect(problems.flatMap(({ names }) => names)).toEqual(REMOVED.map(({ id }) => `r:${id}`))
    expect(problems[0]?.advice).toContain('"Remove rows or a family"')
    expect(tenants.starts.sort()).toEqual(startsOf(LIVE))

    tenants.start()
    await tenants.clock.advance(MINUTE)
    expect(tenants.starts.sort()).toEqual(startsOf(tenants.table))
  })

  it.each(['after', 'before'])('is clean if it starts %s the old worker stops', async (order) => {
    const listed = plans.map((row) => ('plan' in row ? { id: row.id, cron: null } : row))
    const tenants = await afterEarlierRelease(plans)
    const old = order === 'before' ? tenants.start() : undefined
    await tenants.clock.advance(MINUTE)
    tenants.start({ list: () => listed })
    await tenants.clock.advance(2 * MINUTE)
    if (old) await finish(tenants, old.stop())
    await tenants.until(HOUR + 20 * MINUTE)
    expect(tenants.starts.sort()).toEqual(startsOf(LIVE))
    expect(await tenants.problems()).toEqual([])
  })
})

describe('switchOffRemoved', () => {
  const slowWorker = (tenants: Tenants) => {
    tenants.job = () => tenants.work(2 * MINUTE)
    return tenants.start({ concurrency: 1 })
  }

  /** Each begins a situation in which live rows become overdue, and returns what ends it. */
  const situations: Record<string, (tenants: Tenants) => Promise<() => unknown>> = {
    'while the workers are down': async (tenants) => () => tenants.start(),
    'while list fails in the workers': async (tenants) => {
      let isBroken = false
      tenants.start({ list: () => (isBroken ? Promise.reject(new Error('down')) : LIVE) })
      await tenants.clock.advance(MINUTE)
      isBroken = true
      return () => (isBroken = false)
    },
    'with a backlog': async (tenants) => {
      slowWorker(tenants)
      return () => {}
    },
    'with a backlog and then a deployment': async (tenants) => {
      const worker = slowWorker(tenants)
      return () => worker.stop().then(() => slowWorker(tenants))
    },
    'during a deferral with a deployment': async (tenants) => {
      const worker = tenants.start()
      await finish(tenants, tenants.observer.deferFamily('r'))
      return async () => {
        await worker.stop()
        tenants.start()
        await tenants.work(2 * MINUTE)
        await tenants.observer.resumeFamily('r')
      }
    },
  }

  it.each(Object.entries(situations))("loses no live tenant's tick %s", async (_, begin) => {
    const tenants = await afterEarlierRelease([...LIVE, ...REMOVED])
    tenants.table = LIVE
    const end = await begin(tenants)
    await tenants.until(HOUR + 20 * MINUTE)
    const overdue = (await tenants.observer.jobs()).filter((job) => job.overdue)
    expect(overdue.length).toBeGreaterThanOrEqual(REMOVED.length + 15)

    expect(await switchOffRemoved(tenants, () => LIVE)).toEqual(REMOVED.map(({ id }) => id))
    await finish(tenants, Promise.resolve(end()))
    await tenants.until(2 * HOUR + 10 * MINUTE)
    expect(tenants.starts.sort()).toEqual(startsOf(LIVE))
    expect(await tenants.problems()).toEqual([])
    expect(await tenants.observer.jobs()).toHaveLength(LIVE.length + REMOVED.length)
    expect(await switchOffRemoved(tenants, () => LIVE)).toEqual([])
  })

  it('changes nothing if the query fails', async () => {
    const tenants = await afterEarlierRelease(LIVE)
    const list = () => Promise.reject(new Error('down'))
    await expect(switchOffRemoved(tenants, list)).rejects.toThrow('down')
    expect((await tenants.observer.jobs()).filter((job) => job.offSince)).toEqual([])
  })

  it('loses no tick if the query names the id differently', async () => {
    const tenants = await afterEarlierRelease(LIVE)
    const list = () => LIVE.map(({ id, ...timing }) => ({ tenantId: id, ...timing }))
    const [result] = await Promise.allSettled([switchOffRemoved(tenants, list)])
    await tenants.until(HOUR + MINUTE)
    tenants.start()
    await tenants.clock.advance(MINUTE)
    expect(tenants.starts.sort()).toEqual(startsOf(LIVE))
    expect(result).toMatchObject({ reason: { message: expect.stringContaining('no valid id') } })
  })

  it('leaves numeric ids, a new tenant and another family with its prefix alone', async () => {
    const tenants = await afterEarlierRelease([{ id: 1, cron: ONE }, ...REMOVED])
    tenants.table = [{ id: 1, cron: ONE }]
    const worker = tenants.start()
    scheduleEach(worker.holdfast, 'r:eu', { list: () => many(1) }, () => {})
    await tenants.clock.advance(1000)
    const slowList = async () => {
      const rows = [...tenants.table]
      tenants.table.push({ id: 'new', cron: ONE })
      await tenants.work(MINUTE)
      return rows
    }
    expect(await switchOffRemoved(tenants, slowList)).toEqual(REMOVED.map(({ id }) => id))
    await tenants.until(HOUR + MINUTE)
    expect(tenants.starts.sort()).toEqual(['1@1', 'new@1'])
  })
})

it('renames a family after its backlog, and runs every tick once', async () => {
  const { hasBacklog } = await importRecipe('hasBacklog')
  const tenants = await afterEarlierRelease(LIVE)
  const sent: string[] = []
  const send = ({ row, tick }: { row: ScheduleRow; tick: Date }) =>
    sent.push(`${row.id}@${tick.getTime() / HOUR}`)
  tenants.job = async (context) => {
    await tenants.work(10_000)
    if (context.row.id === '0' && context.attempt === 1) throw new Error('refused')
    send(context)
  }
  await tenants.until(HOUR + 1000)
  expect(await hasBacklog(tenants.observer, 'r')).toBe(true)
  await expect(hasBacklog(tenants.observer, undefined)).rejects.toThrow('has no jobs')
  const old = tenants.start({ retries: 1, retryDelayMs: 5 * MINUTE })
  while (await hasBacklog(tenants.observer, 'r')) {
    expect(tenants.clock.now()).toBeLessThan(HOUR + 10 * MINUTE)
    await tenants.clock.advance(1000)
  }
  expect(sent.sort()).toEqual(startsOf(LIVE))

  await finish(tenants, old.stop())
  const renamed = () => scheduleEach(tenants.machine(), 'renamed', { list: () => LIVE }, send)
  const first = renamed()
  expect(await switchOffRemoved(tenants, () => [])).toHaveLength(LIVE.length)
  // An idle day would only slow the test down.
  await finish(tenants, first.stop())
  await tenants.until(DAY + 55 * MINUTE)
  renamed()
  await tenants.until(DAY + HOUR + 20 * MINUTE)
  expect(sent.sort()).toEqual([...startsOf(LIVE), ...startsOf(LIVE, 25)].sort())
  expect(await tenants.problems()).toEqual([])
})

describe('eraseTenant', () => {
  async function erase(tenants: Tenants, id: string | undefined): Promise<void> {
    const recipe = await importWaitingRecipe(tenants, 'eraseTenant', { '`report:': '`r:' })
    await finish(tenants, recipe(tenants.observer, id))
  }
  const stored = async (tenants: Tenants, name: string) =>
    (await records(tenants.observer).read('job', name)).value

  /** Two workers list at different times. The tenant is paused, and has a retry pending. */
  async function withPausedTenant(): Promise<Tenants> {
    const tenants = new Tenants()
    tenants.table = [...many(1), { id: 'erased', cron: ONE }]
    tenants.job = ({ row }) => row.id === 'erased' && Promise.reject(new Error('ann@example.com'))
    for (const startAt of [HOUR - MINUTE, HOUR - 35_000]) {
      await tenants.until(startAt)
      tenants.start({ retries: 1, retryDelayMs: MINUTE })
    }
    await tenants.until(HOUR + 10_000)
    await finish(tenants, tenants.observer.pauseJob('r:erased'))
    await tenants.until(HOUR + 5 * MINUTE)
    expect(await stored(tenants, 'r:erased')).toContain('ann@example.com')
    tenants.table.pop()
    return tenants
  }

  it('deletes the history and controls, runs nothing, and leaves a marker for five minutes', async () => {
    const tenants = await withPausedTenant()
    await erase(tenants, 'erased')
    expect(tenants.clock.now()).toBeLessThan(HOUR + 7.5 * MINUTE)
    expect(await tenants.observer.job('r:erased')).toBeNull()
    expect(await stored(tenants, CONTROLS_NAME)).not.toContain('erased')
    expect(await stored(tenants, 'r:erased')).toMatch(/^{"forgotten":\d+,"lastCursor":\d+}$/)

    await tenants.clock.advance(5 * MINUTE)
    expect(await stored(tenants, 'r:erased')).toBeNull()
    await erase(tenants, 'erased')
    await tenants.clock.advance(10 * MINUTE)
    expect(await stored(tenants, 'r:erased')).toBeNull()
    expect(await stored(tenants, CONTROLS_NAME)).not.toContain('erased')
    expect(tenants.starts.sort()).toEqual(['0@1', 'erased@1'])
    expect([...tenants.warnings, ...(await tenants.problems())]).toEqual([])
  })

  it('does not report success without an id', async () => {
    await expect(erase(new Tenants(), undefined)).rejects.toThrow('id is missing')
  })

  it('waits for a worker that is slower to switch the row off', async () => {
    const tenants = new Tenants()
    // The frequent row makes the workers list, and read their other rows, every few seconds.
    tenants.table = [{ id: 'frequent', everyMs: 10_000 }, ...many(1)]
    for (const refreshMs of [10_000, 60_000]) tenants.start({ refreshMs })
    await tenants.until(2 * MINUTE)
    tenants.table.pop()
    await erase(tenants, '0')
    await tenants.clock.advance(5 * MINUTE)
    expect(await stored(tenants, 'r:0')).toBeNull()
  })

  it('refuses during a deferral, and works straight after it', async () => {
    const tenants = await withPausedTenant()
    await finish(tenants, tenants.observer.deferFamily('r'))
    await switchOffRemoved(tenants, () => tenants.table)
    await expect(erase(tenants, 'erased')).rejects.toThrow('Resume the family')
    await finish(tenants, tenants.observer.resumeFamily('r'))
    await erase(tenants, 'erased')
    await tenants.clock.advance(5 * MINUTE)
    expect(await stored(tenants, 'r:erased')).toBeNull()
  })

  it('gives up on a row that left while no worker was up, until it is switched off', async () => {
    const tenants = await afterEarlierRelease(many(1))
    await expect(erase(tenants, '0')).rejects.toThrow('still on')
    await switchOffRemoved(tenants, () => [])
    await erase(tenants, '0')
    expect(await tenants.observer.jobs()).toEqual([])
  })
})

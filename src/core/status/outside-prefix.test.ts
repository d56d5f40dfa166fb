import { oncePer } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { JobCluster, storeHistory, warningsOf } from '../../../test/support/jobs/jobs.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { groupProblems } from './groups.ts'
import { MAX_HIDDEN_LOCKS } from './outside-prefix.ts'

const MINUTE_MS = 60_000
const PREFIX = { prefix: 'order:' }
const hang = () => new Promise<never>(() => {})

function setUp() {
  const cluster = new JobCluster()
  const machine = (label: string) => warningsOf(cluster.machine({ label }), [])
  return { clock: cluster.clock, observer: cluster.observer, machine }
}

describe('a chain of waits that leaves the prefix', () => {
  async function block() {
    const t = setUp()
    const [a, b, c] = [t.machine('a'), t.machine('b'), t.machine('c')]
    const { fence } = await a.mutex('shared:db').acquire()
    await a.mutex('unrelated').acquire()
    watch(b.mutex('shared:pool').run(() => b.mutex('shared:db').run(hang)))
    await t.clock.advance(10)
    watch(b.mutex('order:1').run(() => b.mutex('shared:pool').run(hang)))
    await t.clock.advance(10)
    watch(c.mutex('order:1').run(hang))
    return { ...t, a, fence }
  }

  it('ends at the real blocker', async () => {
    const { clock, observer, fence } = await block()
    await clock.advance(20_000)
    const { problems, locks } = await observer.status(PREFIX)
    expect(locks.map(({ name }) => name)).toEqual(['order:1', 'shared:db', 'shared:pool'])
    expect(groupProblems(problems)).toMatchObject([
      { commands: [{ action: 'release', name: 'shared:db', fence }] },
    ])
  })

  it('is not followed while the wait is short', async () => {
    const { clock, observer } = await block()
    await clock.advance(5000)
    const list = vi.spyOn(observer.engine, 'list')
    await observer.status(PREFIX)
    expect(list).toHaveBeenCalledOnce()
  })

  it('is only said to be possible if it would take too many reads', async () => {
    const { clock, observer, a } = await block()
    for (let n = 0; n < MAX_HIDDEN_LOCKS; n++)
      await a.mutex(`other:${n}`).acquire({ ttlMs: 600_000 })
    await clock.advance(20_000)
    const inspect = vi.spyOn(observer.engine, 'inspect')
    const { problems } = await observer.status(PREFIX)
    expect(problems).toMatchObject([{ advice: expect.stringContaining('outside the prefix') }])
    expect(inspect.mock.calls.length).toBeLessThan(5)
  })
})

it('reads no unrelated job for a long hold, and still excuses a healthy run', async () => {
  const { clock, observer, machine } = setUp()
  const worker = machine('worker')
  for (let n = 0; n < 50; n++) await storeHistory(observer, `report:${n}`, {})
  await worker.mutex('order:leak').acquire()
  await clock.advance(1000)
  watch(oncePer(worker.mutex('job'), 60 * MINUTE_MS, () => worker.mutex('order:1').tryRun(hang)))
  await clock.advance(2 * MINUTE_MS)
  const read = vi.spyOn(observer.engine.records!, 'read')
  const { problems } = await observer.status({ ...PREFIX, longHoldMs: MINUTE_MS })
  expect(problems).toMatchObject([{ type: 'long-hold', names: ['order:leak'] }])
  // The controls twice, and the history of the running job.
  expect(read).toHaveBeenCalledTimes(3)
})

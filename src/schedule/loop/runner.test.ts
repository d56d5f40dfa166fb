import { getEventListeners } from 'node:events'
import type { Holdfast } from 'holdfast'
import { schedule } from 'holdfast/schedule'
import { beforeEach, describe, expect, it, vi } from 'vitest'
import { JobCluster, records } from '../../../test/support/jobs/jobs.ts'
import { FixedSource } from '../fixed/fixed-source.ts'
import { scheduleSettings } from '../options/options.ts'
import type { Cadence, Rest } from './cadence.ts'
import { Runner, sharedOf } from './runner.ts'

const TICK = 60_000
const PERIOD = { everyMs: TICK }

/** The pacer's limit on steps in progress. */
const MAX_STEPS = 96

let cluster: JobCluster
let holdfast: Holdfast
const until = (ms: number) => cluster.clock.advance(ms - cluster.clock.now())

beforeEach(() => {
  cluster = new JobCluster()
  holdfast = cluster.machine()
})

/** The loop of a job that is due after a minute, and whose rests end only when the test says so. */
function startLoop(cadence: Partial<Cadence> = {}, name = 'job') {
  const mutex = holdfast.mutex(name)
  const events: string[] = []
  const rests: Rest[] = []
  const state = () => ({ scheduledAt: 0 })
  const runner = new Runner(mutex, {
    job: () => events.push('run'),
    source: new FixedSource(mutex, scheduleSettings(PERIOD), { state }),
    cadence: {
      priority: 'normal',
      rereadsSoon: true,
      readsAfterSuccess: true,
      holdMs: () => 0,
      endStep: () => events.push('step'),
      startRest: (rest) => {
        events.push(rest.reason)
        rests.push(rest)
      },
      endRest: () => events.push('woken'),
      ...cadence,
    },
    reporter: {
      onDuplicate: () => events.push('duplicate'),
      onRunFailure() {},
      onStepFailure: () => events.push('error'),
    },
  })
  const stopped = new AbortController()
  runner.start(stopped.signal)
  const stepAt = async (ms: number): Promise<void> => {
    await until(ms)
    runner.wake()
    await until(ms)
  }
  return { runner, events, rests, stopped, stepAt }
}

describe('a loop on a slow network', () => {
  let loop: ReturnType<typeof startLoop>
  beforeEach(() => {
    holdfast = cluster.machine({ plan: [{ delayMs: 10 }] })
    loop = startLoop()
  })

  it('takes another step without a rest if it is woken during one', async () => {
    await cluster.clock.advance(15)
    loop.runner.wake()
    await cluster.clock.advance(1000)
    expect(loop.events).toEqual(['step', 'step', 'not due'])
  })

  it('takes one step, however often it is woken during a rest', async () => {
    await cluster.clock.advance(1000)
    loop.runner.wake()
    loop.runner.wake()
    await cluster.clock.advance(1000)
    expect(loop.events).toEqual(['step', 'not due', 'woken', 'step', 'not due'])
  })

  it('cannot be woken once it has been stopped, even if its signal has not aborted', async () => {
    await cluster.clock.advance(1000)
    const stopping = loop.runner.stop()
    loop.runner.wake()
    await cluster.clock.advance(1000)
    await stopping
    expect(loop.events).toEqual(['step', 'not due', 'woken'])
  })

  it('reports a failed step, and rests for the outage', async () => {
    vi.spyOn(records(holdfast), 'read').mockRejectedValue(new Error('down'))
    await cluster.clock.advance(1000)
    expect(loop.events).toEqual(['error', 'step', 'outage'])
  })

  it('neither rests nor reports an error if its signal aborts during a failing step', async () => {
    vi.spyOn(records(holdfast), 'read').mockImplementation(() => {
      loop.stopped.abort()
      return Promise.reject(new Error('down'))
    })
    await cluster.clock.advance(1000)
    expect(loop.events).toEqual(['step'])
  })
})

describe('a step', () => {
  it('leaves the mutex alone for as long as its cadence holds it back', async () => {
    const acquire = vi.spyOn(holdfast.engine, 'acquire')
    const { rests } = startLoop({ holdMs: () => 700 })
    await until(1)
    expect(rests).toEqual([{ reason: 'recheck', delayMs: 700 }])
    expect(acquire).not.toHaveBeenCalled()
  })

  it.each([
    ['blocking', true],
    ['normal', false],
  ] as const)(
    'reports to the shared read of the controls whether other jobs wait for it (%s)',
    async (priority, blocksOthers) => {
      const read = vi.spyOn(sharedOf(holdfast.runtime).controls, 'read')
      startLoop({ priority })
      await until(1)
      expect(read).toHaveBeenCalledExactlyOnceWith(blocksOthers)
    },
  )

  it.each([
    ['repairs a lost outcome if the record is due to be read again', true, 'succeeded'],
    ['drops a stored run from memory if no further read is due', false, 'interrupted'],
  ])('%s', async (_, rereadsSoon, outcome) => {
    const { stepAt } = startLoop({ rereadsSoon })
    await stepAt(TICK)
    await stepAt(TICK + 1)
    // After a failover, another process has found the run unfinished.
    const history = JSON.parse((await records(holdfast).read('job', 'job')).value as string)
    const runs = [{ ...history.runs[0], outcome: 'interrupted', durationMs: undefined }]
    const revision = history.revision + 1
    await cluster.overwrite('job', JSON.stringify({ ...history, revision, runs }))
    await stepAt(TICK + 1000)
    expect(await cluster.runs()).toEqual([`${TICK}/1 ${outcome}`])
  })
})

describe('a step that does not get the mutex', () => {
  const TAKEN = { state: 'absent' } as const
  const PAUSED = { state: 'absent', recovery: { remainingMs: 5000, scope: 'server' } } as const

  it.each([
    ['competes for its tick again if the mutex is taken', TAKEN, 'contended'],
    ['treats a recovery pause as an outage', PAUSED, 'outage'],
  ])('%s', async (_, reply, reason) => {
    const { rests, stepAt } = startLoop()
    await until(1)
    vi.spyOn(holdfast.engine, 'acquire').mockResolvedValue(reply)
    await stepAt(TICK)
    expect(rests.at(-1)?.reason).toBe(reason)
  })

  it('polls no later than the next tick', async () => {
    const { rests, stepAt } = startLoop()
    await until(1)
    vi.spyOn(holdfast.engine, 'acquire').mockResolvedValue(TAKEN)
    await stepAt(2 * TICK - 3)
    expect(rests.at(-1)).toEqual({ reason: 'contended', delayMs: 3 })
  })

  it('still rests if the refusal arrives at the next tick', async () => {
    const { rests, stepAt } = startLoop()
    await until(1)
    vi.spyOn(holdfast.engine, 'acquire').mockImplementation(() => cluster.work(3).then(() => TAKEN))
    await stepAt(2 * TICK - 3)
    await until(2 * TICK)
    expect(rests.at(-1)).toMatchObject({ reason: 'contended' })
    expect(rests.at(-1)).not.toMatchObject({ delayMs: 0 })
  })

  it('fails once the job has been unable to register for more than 65 s', async () => {
    vi.spyOn(holdfast.engine, 'acquire').mockResolvedValue(TAKEN)
    await until(1000)
    const { events, stepAt } = startLoop()
    await stepAt(66_000)
    expect(events).not.toContain('error')
    await stepAt(66_001)
    expect(events).toContain('error')
  })
})

describe('the steps of many jobs', () => {
  /** Begins the steps of other jobs. The result gains a function that ends each, as it begins. */
  function beginSteps(count: number): (() => void)[] {
    const { pacer } = sharedOf(holdfast.runtime)
    const begun: (() => void)[] = []
    for (let step = 0; step < count; step++) void pacer.turn(true).then((end) => begun.push(end))
    return begun
  }

  it('begin with those that can start a run', async () => {
    const read = vi.spyOn(records(holdfast), 'read')
    startLoop({ priority: 'background' }, 'idle')
    startLoop({ priority: 'normal' }, 'due')
    await until(1)
    expect(read).toHaveBeenNthCalledWith(1, 'job', 'due')
  })

  it('include one that waits for a reply in their limit', async () => {
    vi.spyOn(records(holdfast), 'read').mockReturnValue(new Promise(() => {}))
    startLoop()
    await until(1)
    const begun = beginSteps(MAX_STEPS)
    await until(100)
    expect(begun).toHaveLength(MAX_STEPS - 1)
  })

  it('lose no room to a job that is stopped while it waits for its turn', async () => {
    const { runner, stopped } = startLoop()
    stopped.abort()
    await runner.stop()
    await until(1)
    const begun = beginSteps(MAX_STEPS)
    await until(100)
    expect(begun).toHaveLength(MAX_STEPS)
  })

  it('wait only a second for steps that hang, once a read has been fast', async () => {
    startLoop()
    await until(1)
    const begun = beginSteps(MAX_STEPS + 1)
    await until(900)
    expect(begun).toHaveLength(MAX_STEPS)
    await until(1100)
    expect(begun).toHaveLength(MAX_STEPS + 1)
  })
})

describe('a standby', () => {
  let loop: ReturnType<typeof startLoop>
  beforeEach(async () => {
    await until(TICK - 1)
    schedule(cluster.machine(), 'job', PERIOD, () => cluster.work(5000))
    await until(TICK + 1)
    loop = startLoop()
    await until(TICK + 2)
  })

  it('does not inspect the lock if it is stopped while it waits for its turn', async () => {
    const inspect = vi.spyOn(holdfast.engine, 'inspect')
    loop.runner.wake()
    await Promise.resolve()
    loop.stopped.abort()
    await until(TICK + 100)
    expect(loop.events.slice(-2)).toEqual(['woken', 'step'])
    expect(inspect).not.toHaveBeenCalled()
  })

  it('does not read the record if it is stopped while it inspects the lock', async () => {
    const read = vi.spyOn(records(holdfast), 'read')
    vi.spyOn(holdfast.engine, 'inspect').mockReturnValue(new Promise(() => {}))
    await loop.stepAt(TICK + 3)
    loop.stopped.abort()
    await until(TICK + 100)
    expect(loop.events.slice(-2)).toEqual(['woken', 'step'])
    expect(read).not.toHaveBeenCalled()
  })
})

describe('stop', () => {
  it('does not wait for the job that calls it, even from inside another lock', async () => {
    const handle = schedule(holdfast, 'job', PERIOD, async (): Promise<void> => {
      await holdfast.mutex('other').run(() => handle.stop())
    })
    await until(TICK + 1)
    expect(await cluster.runs()).toEqual([`${TICK}/1 succeeded`])
  })

  it('waits for the run if its caller holds only another lock', async () => {
    const handle = schedule(holdfast, 'job', PERIOD, () => cluster.work(1000))
    await until(TICK + 1)
    const stoppedAt = holdfast.mutex('other').run(async () => {
      await handle.stop()
      return cluster.clock.now()
    })
    await until(TICK + 2000)
    expect(await stoppedAt).toBe(TICK + 1000)
  })

  it('frees the name for another schedule', async () => {
    const { runner } = startLoop()
    await until(1)
    await runner.stop()
    expect(startLoop().events).toEqual([])
  })

  it('leaves the name taken by a later schedule of the same job', async () => {
    const first = startLoop()
    startLoop()
    await until(1)
    await first.runner.stop()
    expect(startLoop().events).toEqual(['duplicate'])
  })

  it('leaves no listener on a signal that outlives the loop', async () => {
    const { runner, stopped } = startLoop()
    await until(1)
    await runner.stop()
    expect(getEventListeners(stopped.signal, 'abort')).toEqual([])
  })
})

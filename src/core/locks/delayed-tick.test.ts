import { type Mutex, oncePer } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { RecoveringServer } from '../../../test/support/simulation/recovering-server.ts'
import { rig, watch } from '../../../test/support/simulation/rig.ts'

function setup(pauseMs: number) {
  const { clock, process } = rig()
  const server = new RecoveringServer(clock)
  server.pause(pauseMs)
  const connect = () => process({ engine: server.engine() }).holdfast
  const holdfast = connect()
  const machines = [holdfast, connect(), connect()]
  const runs: number[] = []
  const job = () => runs.push(clock.now())
  /** Ticks on each machine in turn, and takes 21 ms. */
  const tick = async (periodMs: number, options = {}) => {
    const calls = []
    for (const machine of machines) {
      calls.push(watch(oncePer(machine.mutex('job'), periodMs, job, options)))
      await clock.advance(7)
    }
    return calls
  }
  return { clock, server, holdfast, mutex: holdfast.mutex('job'), runs, job, tick }
}

describe('oncePer during a recovery pause', () => {
  it.each([10_000, 50_000])(
    'runs after a pause of %d ms, and again at the next tick',
    async (pauseMs) => {
      const { clock, runs, tick } = setup(pauseMs)
      const calls = await tick(60_000)
      expect(calls.some(({ settled }) => settled)).toBe(false)
      await clock.advance(60_000 - 21)
      expect(calls.filter(({ value }) => value?.ran === false)).toHaveLength(2)
      await tick(60_000)
      expect(runs).toEqual([pauseMs, 60_000])
    },
  )

  it('still excludes a machine that is almost half a period late', async () => {
    const { clock, mutex, job, tick } = setup(10_000)
    await tick(60_000)
    await clock.advance(29_900)
    expect(await oncePer(mutex, 60_000, job)).toEqual({ ran: false })
  })

  it.each([0, 1, 100, 3000, 30_000])(
    'runs once if the pause is ended early (minHoldMs %d)',
    async (minHoldMs) => {
      const { clock, holdfast, runs, tick } = setup(3_600_000)
      const calls = await tick(60_000, { minHoldMs })
      await clock.advance(2982)
      await holdfast.endRecovery()
      await clock.advance(1000)
      expect(calls.every(({ value }) => value !== undefined)).toBe(true)
      expect(runs).toHaveLength(1)
    },
  )

  it('coalesces the ticks of a pause into one run, without extra retries', async () => {
    const { clock, server, runs, tick } = setup(19_500)
    const calls = []
    for (let second = 0; second < 20; second++) {
      calls.push(...(await tick(1000)))
      await clock.advance(979)
    }
    expect(runs).toEqual([19_500])
    expect(calls.filter(({ value }) => value?.ran === false)).toHaveLength(59)
    expect(server.claims).toBeLessThan(3 * 20 * 10)
  })

  it('passes the run to a later tick if earlier ones are aborted', async () => {
    const { clock, mutex, job } = setup(10_000)
    const controller = new AbortController()
    const { signal } = controller
    const calls = [{ signal }, { signal }, {}].map((options) =>
      watch(oncePer(mutex, 1000, job, options)),
    )
    await clock.advance(100)
    controller.abort('stop')
    await clock.advance(11_000)
    expect(calls).toMatchObject([{ error: 'stop' }, { error: 'stop' }, { value: { ran: true } }])
  })

  it('does not retry a job that failed, even with a recovery error of its own', async () => {
    const { clock, server, holdfast, mutex } = setup(1000)
    server.pause(90_000, 'other')
    const job = () => holdfast.mutex('other').acquire({ timeoutMs: 0 })
    const calls = [1, 2].map(() => watch(oncePer(mutex, 1000, job)))
    await clock.advance(2000)
    expect(calls).toMatchObject([{ error: { lock: 'other' } }, { value: { ran: false } }])
  })

  it('runs the tick of a later pause although the job of an earlier one hangs', async () => {
    const { clock, server, mutex, job } = setup(1000)
    watch(oncePer(mutex, 1000, () => new Promise(() => {}), { maxHoldMs: 100 }))
    await clock.advance(5000)
    server.pause(1000)
    const later = watch(oncePer(mutex, 1000, job))
    await clock.advance(2000)
    expect(later.value).toMatchObject({ ran: true })
  })

  it.each([{}, { finishMs: 5000 }])('rejects on close(%j)', async (options) => {
    const { clock, holdfast, mutex, job } = setup(10_000)
    const calls = [1, 2].map(() => watch(oncePer(mutex, 60_000, job)))
    await clock.advance(100)
    await holdfast.close(options)
    await clock.advance(0)
    for (const { error } of calls) expect(error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })

  it('reports the pause through a wrapper of a mutex', async () => {
    const { mutex, job } = setup(10_000)
    const wrapper = { run: mutex.run.bind(mutex) } as Mutex
    await expect(oncePer(wrapper, 1000, job)).rejects.toThrow('recovering, 10 s left')
  })
})

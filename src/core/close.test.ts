import { describe, expect, it } from 'vitest'
import { rig, watch } from '../../test/support/simulation/rig.ts'
import { sleep } from './contract/clock.ts'

it('close() has arity 0, so test runners do not pass it a done callback', () => {
  const { holdfast } = rig().process()
  expect(holdfast.close.bind(holdfast)).toHaveLength(0)
})

describe('close({ finishMs })', () => {
  it('lets running work finish before releasing, and rejects new calls', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ ttlMs: 1000 })
    const other = process().holdfast
    const mutex = holdfast.mutex('m')
    const work = watch(
      mutex.run(async ({ signal }) => {
        await sleep(clock, 5_000)
        // Running work may still acquire the locks that it needs to finish.
        await holdfast.mutex('inner').run(() => undefined)
        return signal.aborted
      }),
    )
    await clock.advance(1)
    const waiting = watch(mutex.acquire())
    const next = watch(other.mutex('m').run(() => clock.now()))
    await clock.advance(1)
    const closed = watch(holdfast.close({ finishMs: 10_000 }))
    await clock.advance(1)
    expect(waiting.error).toMatchObject({ code: 'HOLDFAST_CLOSED', lock: 'm' })
    await expect(holdfast.mutex('new').tryAcquire()).rejects.toThrow(
      'The Holdfast instance for lock "new" is closing: running work may finish',
    )
    await clock.advance(4_990)
    expect([work.settled, closed.settled, next.settled]).toEqual([false, false, false])
    await clock.advance(20)
    expect(work.value).toBe(false)
    expect(closed.settled).toBe(true)
    expect(next.value).toBe(5_000)
    await expect(mutex.acquire()).rejects.toThrow('was closed')
  })

  it('waits for the reply to a release', async () => {
    const { clock, process, store } = rig()
    const { holdfast } = process({ plan: [{ operations: ['release'], delayMs: 200 }] })
    const lease = await holdfast.mutex('m').acquire()
    const released = watch(lease.release())
    for (const options of [{ finishMs: 1_000 }, undefined]) void holdfast.close(options)
    await clock.advance(500)
    expect(released.value).toBe(true)
    expect(store.size.locks).toBe(0)
  })

  it('aborts work that takes longer than finishMs', async () => {
    const { clock, process, store } = rig()
    const { holdfast } = process()
    const work = watch(
      holdfast.mutex('m').run(({ signal }) => sleep(clock, 60_000, signal).catch(() => 'told')),
    )
    await clock.advance(1)
    const closed = watch(holdfast.close({ finishMs: 500 }))
    await clock.advance(499)
    expect([work.settled, closed.settled]).toEqual([false, false])
    await clock.advance(10)
    expect(work.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
    expect(closed.settled).toBe(true)
    expect(store.size.locks).toBe(0)
    expect(clock.timers).toBe(0)
  })

  it('is shortened by a second call with a lower finishMs, but not by close()', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    await holdfast.mutex('m').acquire()
    const closing = holdfast.close({ finishMs: 10_000 })
    const closed = watch(closing)
    expect(holdfast.close()).toBe(closing)
    await clock.advance(1_000)
    expect(closed.settled).toBe(false)
    expect(holdfast.close({ finishMs: 0 })).toBe(closing)
    await clock.advance(1)
    expect(closed.settled).toBe(true)
    expect(clock.timers).toBe(0)
  })

  it('waits for the holder of a handover mutex, and rejects its local waiters', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    const mutex = holdfast.mutex('m', { handover: true })
    const first = watch(mutex.run(() => sleep(clock, 100)))
    await clock.advance(1)
    const second = watch(mutex.run(() => undefined))
    await clock.advance(1)
    const closed = watch(holdfast.close({ finishMs: 10_000 }))
    await clock.advance(1)
    expect(second.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
    await clock.advance(200)
    expect([first.settled, first.error, closed.settled]).toEqual([true, undefined, true])
  })

  it('rejects an invalid finishMs, and ignores a signal name as its argument', async () => {
    const { holdfast } = rig().process()
    expect(() => holdfast.close({ finishMs: -1 })).toThrow(RangeError)
    expect(() => holdfast.close({ finishMs: '5' as never })).toThrow(TypeError)
    const lease = await holdfast.mutex('m').acquire()
    expect(lease.held).toBe(true)
    await holdfast.close('SIGTERM' as never)
    expect(lease.held).toBe(false)
    // A second handler of the same signal calls close() again.
    await holdfast.close({ finishMs: 1000 })
  })
})

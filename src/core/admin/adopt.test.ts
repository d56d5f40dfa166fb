import { describe, expect, it, vi } from 'vitest'
import { type Process, rig, watch } from '../../../test/support/rig.ts'
import { DEFAULT_LEASE } from '../options/options.ts'
import { adopt } from './adopt.ts'

const KEPT = DEFAULT_LEASE

function placeOf({ holdfast }: Process, identity: string, ttlMs = 5000) {
  const { runtime: core } = holdfast
  const ask = holdfast.mutex('m', { ttlMs }).request(core, undefined)
  return core.createEntry({ ...ask, identity })
}

describe('a lease that is taken over', () => {
  it('goes on under its identity and fence, for the new ttl', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const first = await one.holdfast.mutex('m').acquire({ ttlMs: 1000, renew: false })
    const lease = await adopt(two.holdfast.runtime, placeOf(two, first.identity), KEPT)
    expect(lease?.fence).toBe(first.fence)
    await clock.advance(20_000)
    expect(first.held).toBe(false)
    expect(lease?.held).toBe(true)
    expect(await lease?.release()).toBe(true)
  })

  it('is none when the identity does not hold the lock', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const { runtime: core } = two.holdfast
    expect(await adopt(core, placeOf(two, 'a'.repeat(32)), KEPT)).toBeNull()
    const first = await one.holdfast.mutex('m').acquire({ ttlMs: 1000, renew: false })
    expect(await adopt(core, placeOf(two, 'a'.repeat(32)), KEPT)).toBeNull()
    await clock.advance(1100)
    expect(await adopt(core, placeOf(two, first.identity), KEPT)).toBeNull()
    // An engine that says nothing knows nothing.
    Object.assign(two.engine, { renew: async () => [] })
    expect(await adopt(core, placeOf(two, first.identity), KEPT)).toBeNull()
  })

  it('is none when the answer came after its end', async () => {
    const { clock, process } = rig()
    const two = process()
    const held = { state: 'held', fence: 1, deadline: clock.now() } as const
    Object.assign(two.engine, { renew: async () => [held] })
    expect(await adopt(two.holdfast.runtime, placeOf(two, 'a'.repeat(32)), KEPT)).toBeNull()
  })

  it('is decided only once a server-wide recovery pause has ended', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const first = await one.holdfast.mutex('m').acquire()
    const recovery = { remainingMs: 100, scope: 'server' } as const
    vi.spyOn(two.engine, 'renew').mockResolvedValueOnce([{ state: 'absent', recovery }])
    const adopted = watch(adopt(two.holdfast.runtime, placeOf(two, first.identity), KEPT))
    await clock.advance(250)
    expect(adopted.value?.fence).toBe(first.fence)
  })

  it('rejects when the engine does not answer, or is closed', async () => {
    const { clock, process } = rig()
    const two = process({ plan: [{ operations: ['renew'], unknown: 1 }] })
    const { runtime: core } = two.holdfast
    const taken = watch(adopt(core, placeOf(two, 'a'.repeat(32)), KEPT))
    await clock.advance(10_000)
    expect(taken.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    await two.holdfast.close()
    const late = adopt(core, placeOf(two, 'a'.repeat(32)), KEPT)
    await expect(late).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})

describe('a lease that is detached', () => {
  it('stays taken until its ttl, and nothing is told', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const lease = await one.holdfast.mutex('m').acquire({ ttlMs: 1000 })
    lease.detach()
    await one.holdfast.close()
    expect(await two.holdfast.mutex('m').tryAcquire()).toBeNull()
    await clock.advance(1100)
    expect((await two.holdfast.mutex('m').tryAcquire())?.held).toBe(true)
    expect(one.told).toEqual(['granted: m'])
  })

  it('keeps close from nothing, when it was over already', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    const over = await holdfast.mutex('m').acquire({ ttlMs: 1000, renew: false })
    const held = await holdfast.mutex('n').acquire()
    await clock.advance(1100)
    over.detach()
    const closed = watch(holdfast.close({ finishMs: 10_000 }))
    await clock.advance(100)
    expect(closed.settled).toBe(false)
    await held.release()
    await clock.advance(1)
    expect(closed.settled).toBe(true)
  })
})

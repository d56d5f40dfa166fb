import { describe, expect, it, vi } from 'vitest'
import { type Process, rig, watch } from '../../../test/support/simulation/rig.ts'
import { DEFAULT_LEASE } from '../options/options.ts'
import { adopt } from './adopt.ts'

function entryOf({ holdfast }: Process, identity: string, ttlMs = 5000) {
  const { runtime } = holdfast
  const request = holdfast.mutex('m', { ttlMs }).request(runtime, undefined)
  return runtime.createEntry({ ...request, identity })
}

describe('adopt', () => {
  it('keeps the identity and fencing token, and renews with the new TTL', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const first = await one.holdfast.mutex('m').acquire({ ttlMs: 1000, renew: false })
    const lease = await adopt(two.holdfast.runtime, entryOf(two, first.identity), DEFAULT_LEASE)
    expect(lease?.fence).toBe(first.fence)
    await clock.advance(20_000)
    expect(first.held).toBe(false)
    expect(lease?.held).toBe(true)
    expect(await lease?.release()).toBe(true)
  })

  it('resolves to null if the identity does not hold the lock', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const { runtime } = two.holdfast
    expect(await adopt(runtime, entryOf(two, 'a'.repeat(32)), DEFAULT_LEASE)).toBeNull()
    const first = await one.holdfast.mutex('m').acquire({ ttlMs: 1000, renew: false })
    expect(await adopt(runtime, entryOf(two, 'a'.repeat(32)), DEFAULT_LEASE)).toBeNull()
    await clock.advance(1100)
    expect(await adopt(runtime, entryOf(two, first.identity), DEFAULT_LEASE)).toBeNull()
    // An empty reply counts as not held.
    Object.assign(two.engine, { renew: async () => [] })
    expect(await adopt(runtime, entryOf(two, first.identity), DEFAULT_LEASE)).toBeNull()
  })

  it('resolves to null if the reply arrives after the lease has expired', async () => {
    const { clock, process } = rig()
    const two = process()
    const held = { state: 'held', fence: 1, deadline: clock.now() } as const
    Object.assign(two.engine, { renew: async () => [held] })
    expect(
      await adopt(two.holdfast.runtime, entryOf(two, 'a'.repeat(32)), DEFAULT_LEASE),
    ).toBeNull()
  })

  it('waits for a server-wide recovery pause to end', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const first = await one.holdfast.mutex('m').acquire()
    const recovery = { remainingMs: 100, scope: 'server' } as const
    vi.spyOn(two.engine, 'renew').mockResolvedValueOnce([{ state: 'absent', recovery }])
    const adopted = watch(adopt(two.holdfast.runtime, entryOf(two, first.identity), DEFAULT_LEASE))
    await clock.advance(250)
    expect(adopted.value?.fence).toBe(first.fence)
  })

  it('rejects if the engine does not reply or the Holdfast is closed', async () => {
    const { clock, process } = rig()
    const two = process({ plan: [{ operations: ['renew'], unknown: 1 }] })
    const { runtime } = two.holdfast
    const adopted = watch(adopt(runtime, entryOf(two, 'a'.repeat(32)), DEFAULT_LEASE))
    await clock.advance(10_000)
    expect(adopted.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    await two.holdfast.close()
    const late = adopt(runtime, entryOf(two, 'a'.repeat(32)), DEFAULT_LEASE)
    await expect(late).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})

describe('detach', () => {
  it('keeps the lock held until its TTL expires, and emits no event', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const lease = await one.holdfast.mutex('m').acquire({ ttlMs: 1000 })
    lease.detach()
    await one.holdfast.close()
    expect(await two.holdfast.mutex('m').tryAcquire()).toBeNull()
    await clock.advance(1100)
    expect((await two.holdfast.mutex('m').tryAcquire())?.held).toBe(true)
    expect(one.events).toEqual(['granted: m'])
  })

  it('on an expired lease does not stop close() from waiting for others', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    const expired = await holdfast.mutex('m').acquire({ ttlMs: 1000, renew: false })
    const held = await holdfast.mutex('n').acquire()
    await clock.advance(1100)
    expired.detach()
    const closed = watch(holdfast.close({ finishMs: 10_000 }))
    await clock.advance(100)
    expect(closed.settled).toBe(false)
    await held.release()
    await clock.advance(1)
    expect(closed.settled).toBe(true)
  })
})

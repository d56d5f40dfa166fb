import type { Engine, HolderState, LockState, Recovery } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'

const RUN = { identity: 'run', fence: 7 }
const STAND_IN = { identity: 'stand-in', fence: 9, about: JSON.stringify({ standsInFor: RUN }) }

/** An operator's Holdfast, and a lock whose state the test sets. */
function setup(recovery: Recovery | undefined = { remainingMs: 8000, scope: 'server' }) {
  const { clock, process } = rig()
  const lock = {
    holders: [] as HolderState[],
    waiters: [] as LockState['waiters'],
    recovery: recovery as Recovery | undefined,
    failure: undefined as Error | undefined,
    onPauseEnded: (): void => {},
  }
  const overrides: Partial<Engine> = {
    async inspect(name) {
      const { holders, waiters, recovery, failure } = lock
      if (failure) throw failure
      if (!recovery && holders.length + waiters.length === 0) return null
      const state = { name, holders, waiters, waiting: waiters.length }
      return { ...state, kind: 'mutex', capacity: 1, ...(recovery && { recovery }) }
    },
    async release({ identity }) {
      if (identity === '') lock.recovery = undefined
      if (identity === '') lock.onPauseEnded()
      lock.holders = lock.holders.filter((each) => each.identity !== identity)
      return true
    },
  }
  const inner = memory({ clock })
  const engine = new Proxy(inner, {
    get(target, key: keyof Engine) {
      const value = overrides[key] ?? target[key]
      return typeof value === 'function' ? value.bind(target) : value
    },
  })
  const hold = (holder: Partial<HolderState> & typeof RUN): void => {
    lock.holders = [{ ours: true, about: '{}', permits: 1, ttlMs: 1000, heldMs: 0, ...holder }]
  }
  return { clock, lock, hold, holdfast: process({ engine }).holdfast }
}

describe('forceRelease during a recovery pause', () => {
  it.each([{}, { only: [RUN.fence] }, { only: [RUN.identity] }])(
    'removes a lease each time it returns, and lists it once, with %j',
    async (options) => {
      const { clock, lock, hold, holdfast } = setup()
      const release = watch(holdfast.forceRelease('a', options))
      for (let returns = 0; returns < 2; returns++) {
        hold({ ...RUN, heldMs: 60_000 })
        await clock.advance(1000)
        expect(lock.holders).toEqual([])
      }
      expect(release.settled).toBe(false)
      lock.recovery = undefined
      await clock.advance(500)
      expect(release.value).toEqual({ name: 'a', broken: [expect.objectContaining(RUN)] })
    },
  )

  it('spares a lease that was granted after the call', async () => {
    const { clock, lock, hold, holdfast } = setup()
    const release = watch(holdfast.forceRelease('a'))
    await clock.advance(1000)
    hold({ identity: 'next', fence: 8, heldMs: 900 })
    lock.recovery = undefined
    await clock.advance(500)
    expect(release.value).toEqual({ name: 'a', broken: [] })
    expect(lock.holders).toHaveLength(1)
  })

  it.each([{}, { only: [RUN.fence] }])(
    'outlasts a stand-in that is queued as the pause ends, with %j',
    async (options) => {
      const { clock, lock, hold, holdfast } = setup()
      const release = watch(holdfast.forceRelease('a', options))
      await clock.advance(100)
      lock.recovery = undefined
      await clock.advance(200)
      lock.waiters = [{ ...STAND_IN, permits: 1 }]
      await clock.advance(20_000)
      lock.waiters = []
      hold(STAND_IN)
      await clock.advance(500)
      expect(release.value?.broken).toMatchObject([{ identity: 'stand-in' }])
    },
  )

  it("does not wait for another run's stand-in", async () => {
    const { lock, holdfast } = setup()
    Object.assign(lock, { recovery: undefined, waiters: [{ ...STAND_IN, permits: 1 }] })
    expect(await holdfast.forceRelease('a', { only: [6] })).toEqual({ name: 'a', broken: [] })
  })

  it('removes the stand-in that the pause of a single lock held back', async () => {
    const endedRecovery = { remainingMs: 3_600_000, scope: 'lock' } as const
    const { lock, hold, holdfast } = setup(endedRecovery)
    const unchanged = { name: 'a', broken: [], recovery: endedRecovery }
    expect(await holdfast.forceRelease('a', { only: [RUN.fence] })).toEqual(unchanged)
    lock.onPauseEnded = () => hold(STAND_IN)
    const broken = [expect.objectContaining({ identity: 'stand-in' })]
    expect(await holdfast.forceRelease('a')).toEqual({ name: 'a', broken, endedRecovery })
  })

  it.each(['the limit', 'close'])('reports the pause if %s ends the wait', async (cause) => {
    const { clock, lock, holdfast } = setup()
    const release = watch(holdfast.forceRelease('a'))
    await clock.advance(59_000)
    expect(release.settled).toBe(false)
    if (cause === 'close') void holdfast.close()
    await clock.advance(cause === 'close' ? 1 : 1000)
    expect(release.value).toEqual({ name: 'a', broken: [], recovery: lock.recovery })
  })

  it('rejects with the reason of its signal, or with a failure', async () => {
    const { clock, lock, holdfast } = setup()
    const [controller, reason] = [new AbortController(), new Error('gone')]
    const { signal } = controller
    const aborted = watch(holdfast.forceRelease('a', { signal }))
    const failed = watch(holdfast.forceRelease('a'))
    await clock.advance(1000)
    controller.abort(reason)
    lock.failure = new Error('broken')
    await clock.advance(10_000)
    expect(aborted.error).toBe(reason)
    expect(failed.error).toMatchObject({ message: expect.stringContaining('broken') })
    await expect(holdfast.forceRelease('a', { signal })).rejects.toBe(reason)
  })

  it('spares the minimum hold of a lease that the CLI names', async () => {
    const { lock, hold, holdfast } = setup()
    lock.recovery = undefined
    hold({ ...RUN, identity: '' })
    expect(await holdfast.releaseLease('a', RUN.fence)).toEqual({ name: 'a', broken: [] })
  })

  it('does not delay the CLI when it ends its own lease', async () => {
    const { lock, hold, holdfast } = setup()
    hold(RUN)
    const result = await holdfast.releaseNow('a', [RUN.fence])
    expect(result).toMatchObject({ broken: [RUN], recovery: lock.recovery })
  })
})

it("ends a lock's own pause for the CLI, and spares its holder", async () => {
  const { lock, hold, holdfast } = setup({ remainingMs: 8000, scope: 'lock' })
  hold(RUN)
  expect(await holdfast.endLockRecovery((await holdfast.inspect('a'))!)).toBe(true)
  expect(lock).toMatchObject({ recovery: undefined, holders: [RUN] })
})

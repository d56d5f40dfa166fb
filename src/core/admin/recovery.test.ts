import type { Engine, Holdfast } from 'holdfast'
import { seededRandom } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { checkedFaultyEngine } from '../../../test/support/faults/plans.ts'
import { RecoveringServer } from '../../../test/support/simulation/recovering-server.ts'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { seize } from './seize.ts'

function setup(overrides: Partial<Engine> = {}) {
  const { clock, process } = rig()
  const server = new RecoveringServer(clock)
  const { holdfast } = process({ engine: { ...server.engine(), ...overrides } })
  const events: unknown[] = []
  holdfast.on('recovering', (event) => events.push(event))
  return { clock, server, holdfast, events }
}

const CALLS: Record<
  string,
  (holdfast: Holdfast, options: { timeoutMs: number }) => Promise<unknown>
> = {
  mutex: (holdfast, options) => holdfast.mutex('a').run(() => 1, options),
  handover: (holdfast, options) => holdfast.mutex('a', { handover: true }).acquire(options),
  semaphore: (holdfast, options) => holdfast.semaphore('a', { capacity: 2 }).acquire(options),
  reader: (holdfast, options) => holdfast.readWriteLock('a').read.acquire(options),
  election: (holdfast, options) => holdfast.election('a').campaign(options),
  all: (holdfast, options) =>
    holdfast.all([holdfast.mutex('a'), holdfast.mutex('b')]).acquire(options),
}

describe.each(Object.entries(CALLS))('a recovery pause: %s', (_, call) => {
  it.each([0, 5000])(
    'is reported with the time left after a timeout of %d ms',
    async (timeoutMs) => {
      const { clock, server, holdfast, events } = setup()
      server.pause(8000)
      const result = watch(call(holdfast, { timeoutMs }))
      await clock.advance(timeoutMs)
      expect(result.error).toMatchObject({
        recovery: { remainingMs: 8000 - timeoutMs, scope: 'server' },
        occupant: undefined,
        message: expect.stringContaining(`recovering, ${8 - timeoutMs / 1000} s left`),
      })
      expect(events).toMatchObject([{ name: 'a', remainingMs: 8000, scope: 'server' }])
    },
  )
})

describe('a waiter in a recovery pause', () => {
  it.each([false, true])(
    'names the holder if it times out after the pause (handover: %s)',
    async (handover) => {
      const { clock, server, holdfast, events } = setup()
      server.pause(8000)
      const mutex = holdfast.mutex('a', { handover })
      const first = watch(mutex.acquire())
      await clock.advance(1000)
      const second = watch(mutex.acquire({ timeoutMs: 9000 }))
      await clock.advance(9000)
      expect(first.value?.held).toBe(true)
      expect(second.error).toMatchObject({ recovery: undefined, occupant: { ours: true } })
      expect(events).toMatchObject([{ remainingMs: 8000 }, { remainingMs: 7000 }])
    },
  )

  it('can be aborted by the event listener', async () => {
    const { server, holdfast } = setup()
    server.pause(8000)
    const controller = new AbortController()
    holdfast.on('recovering', () => controller.abort(new Error('paused')))
    await expect(holdfast.mutex('a').acquire({ signal: controller.signal })).rejects.toThrow(
      'paused',
    )
    expect(holdfast.runtime.scheduler.participants).toEqual([])
  })
})

describe('managing a recovery pause', () => {
  it('reports the pause, and ends it with endRecovery()', async () => {
    const { clock, server, holdfast } = setup()
    server.pause(8000)
    const recovery = { remainingMs: 8000, scope: 'server' }
    await expect(holdfast.endRecovery(...(['a'] as unknown as []))).rejects.toThrow('forceRelease')
    expect(await holdfast.recovery()).toEqual(recovery)
    expect(await holdfast.inspect('a')).toMatchObject({ holders: [], recovery })
    expect(await holdfast.election('a').leader()).toBeNull()
    const release = watch(holdfast.forceRelease('a'))
    await clock.advance(1000)
    expect(release.settled).toBe(false)
    expect(await holdfast.endRecovery()).toBe(true)
    await clock.advance(500)
    expect(release.value).toEqual({ name: 'a', broken: [] })
    expect(await holdfast.endRecovery()).toBe(false)
    expect(await holdfast.mutex('a').tryAcquire()).not.toBeNull()
  })

  it('reports no pause on an engine that has none', async () => {
    const { holdfast } = rig().process()
    expect(await holdfast.recovery()).toBeNull()
    expect(await holdfast.endRecovery()).toBe(false)
  })

  it('reports that it ended the pause even if the reply was lost', async () => {
    const { clock, process } = rig()
    const server = new RecoveringServer(clock)
    const plan = [{ untilMs: 1, operations: ['release'] as const, loseReply: 1, patienceMs: 10 }]
    const engine = checkedFaultyEngine(server.engine(), { clock, random: seededRandom(1), plan })
    const { holdfast } = process({ engine })
    server.pause(8000)
    expect(await holdfast.recovery()).not.toBeNull()
    const ended = watch(holdfast.endRecovery())
    await clock.advance(100)
    expect(ended.value).toBe(true)
  })

  it('ends the pause of one lock by a forced release or by stealing it', async () => {
    const { clock, server, holdfast } = setup()
    for (const name of ['a', 'b']) server.pause(90_000, name)
    const recovery = { remainingMs: 90_000, scope: 'lock' }
    expect(await holdfast.forceRelease('a', { only: [1] })).toMatchObject({ recovery })
    expect(await holdfast.forceRelease('a')).toEqual({
      name: 'a',
      broken: [],
      endedRecovery: recovery,
    })
    expect(await holdfast.inspect('b')).toMatchObject({ recovery })
    const { runtime } = holdfast
    const entry = runtime.createEntry(holdfast.mutex('b').request(runtime, undefined))
    const stolen = watch(seize(runtime, entry, runtime.defaults))
    await clock.advance(5000)
    expect(stolen.value?.held).toBe(true)
  })
})

describe('diagnose during a recovery pause', () => {
  const denied = () => Promise.reject(new Error('denied'))

  it.each(['', 'a'])('reports only the pause of %j', async (name) => {
    const { server, holdfast } = setup()
    server.pause(8000, name)
    const seen = expect.stringContaining('recovering, 8 s left')
    expect(await holdfast.diagnose()).toMatchObject([{ code: 'recovering', seen }])
  })

  it('reports the pause of its trial even if the state cannot be read', async () => {
    const { server, holdfast } = setup({ recovery: denied })
    server.pause(8000)
    expect(await holdfast.diagnose()).toMatchObject([
      { code: 'recovering' },
      { code: 'not-checked' },
    ])
  })

  it('reports a common cause once', async () => {
    const { holdfast } = setup({ recovery: denied, acquire: denied })
    expect(await holdfast.diagnose()).toMatchObject([{ code: 'trial-failed' }])
  })
})

import { describe, expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { memory } from '../../engines/memory/index.ts'
import { AcquireTimeoutError, createHoldfast, type Holdfast } from '../../index.ts'
import { SimulatedClock } from '../../testing/time/simulated-clock.ts'
import type { Waiting } from '../contract/engine.ts'

it.each([
  [31, { name: 'EngineError', outcome: 'unknown' }],
  [50, { name: 'AcquireTimeoutError', blockedMs: 50, occupant: undefined, ahead: undefined }],
])('explains 100 ms without a reply, of which %i ms were blocked', async (blockMs, expected) => {
  const blockedMs = (now: number) => Math.min(now, blockMs)
  const clock = Object.assign(new SimulatedClock(), { blockedMs })
  const engine = Object.assign(memory({ clock }), { acquire: () => new Promise<never>(() => {}) })
  const mutex = createHoldfast({ engine, clock }).mutex('m')
  const failure = mutex.acquire({ timeoutMs: 100 }).catch((error: unknown) => error)
  await clock.advance(200)
  expect(await failure).toMatchObject(expected)
})

describe('a timeout after the queue has advanced', () => {
  /** Like Redis, the engine names the holder only in its reply to a claim. */
  async function timeOut(changes: Partial<Waiting>) {
    const { clock, process } = rig()
    const { holdfast, engine } = process()
    const wait = engine.wait.bind(engine)
    await process({ label: 'worker' }).holdfast.mutex('m').acquire()
    const anonymous = <T extends { state: string }>(status: T): T =>
      status.state === 'waiting' ? { ...status, occupant: undefined, ...changes } : status
    const renew = engine.renew.bind(engine)
    vi.spyOn(engine, 'renew').mockImplementation(async (...args) =>
      (await renew(...args)).map(anonymous),
    )
    vi.spyOn(engine, 'wait').mockImplementation(async (...args) => anonymous(await wait(...args)))
    watch(holdfast.mutex('m').acquire({ timeoutMs: 1000 }))
    const second = watch(holdfast.mutex('m').acquire({ timeoutMs: 9000 }))
    await clock.advance(9000)
    return second.error as AcquireTimeoutError
  }

  it('names the holder that it saw last, but not as the occupant', async () => {
    const { message, occupant } = await timeOut({})
    expect(message).toMatch(/; last seen held by .* \(worker\) for at least 1 s; 0 ahead/)
    expect(occupant).toBeUndefined()
  })

  it('names no holder from before a recovery pause', async () => {
    const { message } = await timeOut({ recovery: { scope: 'server', remainingMs: 60_000 } })
    expect(message).not.toContain('held by')
    expect(message).toContain('Grants are paused')
  })
})

describe('the advice of a timeout', () => {
  const HOLDERS: [string, (holdfast: Holdfast) => Promise<unknown>, string][] = [
    [
      'a lease',
      (holdfast) => holdfast.mutex('m').acquire(),
      'Inspect the holder. If it is stuck, stop it and set maxHoldMs. If not,',
    ],
    [
      'an owner',
      (holdfast) => holdfast.mutex('m').ownedBy('ann').acquire(),
      'The owner keeps the lock until it releases it or its TTL ends:',
    ],
    [
      'a minimum hold',
      (holdfast) => holdfast.mutex('m', { minHoldMs: 60_000 }).run(() => {}),
      'If it is a guarded transaction, check that it is not stuck. Otherwise,',
    ],
  ]

  it.each(HOLDERS)('fits %s, with or without a wait', async (_, hold, advice) => {
    const { clock, process } = rig()
    await hold(process().holdfast)
    const mutex = process().holdfast.mutex('m')
    const [tried, waited] = [0, 100].map((timeoutMs) => watch(mutex.acquire({ timeoutMs })))
    await clock.advance(100)
    expect(String(tried?.error)).toContain(`. ${advice} retry later, or raise timeoutMs.`)
    expect(String(waited?.error)).toContain(`. ${advice} raise timeoutMs.`)
  })

  it.each([
    [
      { identity: 'token', ours: false, about: '' },
      '; held by a program that does not use Holdfast. Inspect that program. If it is stuck, stop it and give its key a TTL.',
    ],
    [undefined, '. Inspect the lock. If its holder is stuck, stop it and set maxHoldMs.'],
  ])('fits the occupant %o', (occupant, text) => {
    expect(new AcquireTimeoutError('m', 100, { occupant }).message).toBe(
      `Lock "m" was not granted within 100 ms${text} If not, raise timeoutMs.`,
    )
  })
})

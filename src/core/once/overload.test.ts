import { expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const OVERLOADED = { code: 'HOLDFAST_OVERLOADED' }
const hang = () => new Promise<never>(() => {})

it.each([
  ['one key', () => 'k'],
  ['many keys', (index: number) => `k${index}`],
])('counts each call for %s once towards maxPendingCalls', async (_, keyOf) => {
  const { clock, process } = rig()
  const { holdfast } = process({ maxPendingCalls: 3, plan: [{ delayMs: 50 }] })
  for (const _round of ['run', 'replay', 'replay']) {
    const calls = [0, 1, 2, 3].map((index) => watch(holdfast.once(keyOf(index), () => 1)))
    await clock.advance(2000)
    expect(calls).toMatchObject([{ value: 1 }, { value: 1 }, { value: 1 }, { error: OVERLOADED }])
  }
})

it('leaves locks their own allowance, and counts waiting calls but not running work', async () => {
  const { clock, process } = rig()
  const { holdfast } = process({ maxPendingCalls: 1 })
  watch(holdfast.once('k', hang))
  await clock.advance(10)
  const follower = watch(holdfast.once('k', hang, { timeoutMs: 1000 }))
  await clock.advance(10)
  expect(await holdfast.mutex('m').run(() => 1)).toBe(1)
  await expect(holdfast.once('x', hang)).rejects.toThrow('connect(url, { maxPendingCalls })')
  await expect(holdfast.once('x', hang, { signal: AbortSignal.abort('left') })).rejects.toBe('left')
  await clock.advance(1000)
  expect(follower.error).toMatchObject({ name: 'AcquireTimeoutError' })
  expect(await holdfast.once('x', () => 1)).toBe(1)
})

it('accepts a call while lock calls are at the limit', async () => {
  const { holdfast } = rig().process({ maxPendingCalls: 1 })
  await holdfast.mutex('busy').acquire()
  watch(holdfast.mutex('busy').acquire())
  await expect(holdfast.mutex('free').acquire()).rejects.toMatchObject(OVERLOADED)
  expect(await holdfast.once('k', () => 1)).toBe(1)
})

it('lets running work call once while the limit is reached', async () => {
  const { clock, process } = rig()
  const { holdfast } = process({ maxPendingCalls: 1 })
  const work = () => sleep(clock, 100).then(() => holdfast.once('inner', () => 1))
  const first = watch(holdfast.once('k', work))
  await clock.advance(10)
  const second = watch(holdfast.once('k', work))
  await clock.advance(200)
  expect([first.value, second.value]).toEqual([1, 1])
})

it('never refuses a background save', async () => {
  const { clock, process } = rig()
  const { holdfast } = process({ maxPendingCalls: 1 })
  const other = process().holdfast
  const call = watch(holdfast.once('k', () => sleep(clock, 1000).then(() => 'first')))
  await clock.advance(10)
  await other.mutex('busy').acquire()
  watch(holdfast.mutex('busy').acquire())
  watch(holdfast.once('busy', hang))
  await other.forceRelease('k')
  await clock.advance(1000)
  expect([call.value, await other.once('k', vi.fn())]).toEqual(['first', 'first'])
})

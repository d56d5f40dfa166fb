import { expect, it, vi } from 'vitest'
import { sleep } from '../core/contract/clock.ts'
import type { Engine } from '../core/contract/engine.ts'
import { EngineError } from '../core/contract/errors.ts'
import { memory } from '../engines/memory/index.ts'
import { SimulatedClock } from '../testing/index.ts'
import { SERVER } from './capabilities.ts'
import { connect, createHoldfast } from './connect.ts'
import { lazyEngine } from './lazy-engine.ts'

/** A Holdfast whose engine needs 8 s to connect. */
function setUp(maxWaitMs?: number) {
  const clock = new SimulatedClock()
  const onLoss = vi.fn<NonNullable<Engine['onLoss']>>()
  const inner = Object.assign(memory({ clock }), {
    onLoss,
    whenConnected: () => sleep(clock, 8000),
  })
  const load = vi.fn(async () => inner)
  const engine = lazyEngine({
    ...SERVER,
    name: 'redis',
    clock,
    maxWaitMs,
    load,
    onConnect() {},
  })
  return { clock, inner, load, onLoss, holdfast: createHoldfast({ engine }) }
}

it('loads nothing until it is used', async () => {
  const { holdfast, load } = setUp()
  holdfast.semaphore('a', { capacity: 2 })
  await holdfast.close()
  expect(load).not.toHaveBeenCalled()
})

it('connects once for all callers, and skips those that gave up', async () => {
  const { holdfast, load, clock, inner } = setUp()
  const acquire = vi.spyOn(inner, 'acquire')
  const calls = Promise.allSettled(
    [100, 9000, 9001].map((timeoutMs) => holdfast.mutex(`${timeoutMs}`).acquire({ timeoutMs })),
  )
  await clock.advance(8500)
  expect((await calls).map(({ status }) => status)).toEqual(['rejected', 'fulfilled', 'fulfilled'])
  expect(load).toHaveBeenCalledOnce()
  expect(acquire).toHaveBeenCalledTimes(2)
})

it('limits the wait for the connection, and forwards data loss', async () => {
  const { holdfast, clock, onLoss } = setUp(50)
  const acquiring = holdfast.mutex('a').acquire()
  await clock.advance(60)
  const lease = await acquiring
  const failure = { engine: 'x', operation: 'renew', problem: 'lost', transient: false }
  onLoss.mock.calls[0]?.[0](new EngineError({ ...failure, outcome: 'none' }))
  expect(lease.state).toBe('lost')
})

it('closes an engine that is still loading', async () => {
  const { holdfast, inner } = setUp()
  const close = vi.spyOn(inner, 'close')
  const call = holdfast.engine.inspect('a').catch((error: unknown) => error)
  await holdfast.engine.close()
  expect(await call).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  expect(close).toHaveBeenCalledOnce()
})

it('throws immediately for a missing or unsupported URL', () => {
  expect(() => createHoldfast({ url: 7 as never })).toThrow('url must be a string')
})

it('forwards the options of inspect, even in a namespace', async () => {
  const { holdfast, clock, inner } = setUp()
  const inspect = vi.spyOn(inner, 'inspect')
  const { engine } = createHoldfast({ engine: holdfast.engine, namespace: 'a' })
  await Promise.all([engine.inspect('b', { maxWaiters: 500 }), clock.advance(9000)])
  expect(inspect).toHaveBeenCalledWith(expect.any(String), { maxWaiters: 500 })
})

it('rejects calls, but not the creation, if the URL is undefined or empty', async () => {
  for (const holdfast of [
    createHoldfast({ url: undefined }),
    createHoldfast(undefined),
    createHoldfast(''),
  ]) {
    await expect(holdfast.mutex('m').run(() => {})).rejects.toThrow(/got (undefined|"")\. Set the/)
    await holdfast.close()
  }
})

it('takes the URL as an argument or an option', async () => {
  await using one = createHoldfast('memory:', { namespace: 'either' })
  await using other = await connect({ url: 'memory:', namespace: 'either' })
  await one.mutex('m').acquire()
  await using third = await connect({ url: 'memory:' } as never, { namespace: 'either' })
  for (const rival of [other, third]) expect(await rival.mutex('m').tryAcquire()).toBeNull()
})

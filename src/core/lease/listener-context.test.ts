// @module-tag isolated
import { AsyncLocalStorage } from 'node:async_hooks'
import { ROOT_CONTEXT } from '@opentelemetry/api'
import { AsyncHooksContextManager } from 'context-async-hooks2'
import { createHoldfast, type Lease } from 'holdfast'
import { memory } from 'holdfast/memory'
import { scheduleEach } from 'holdfast/schedule'
import { SimulatedClock } from 'holdfast/testing'
import { beforeEach, describe, expect, it, onTestFinished } from 'vitest'
import { CALLBACKS, type Work } from '../../../test/support/callbacks.ts'
import { countReachable } from '../../../test/support/reachable.ts'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { MAX_IN_FLIGHT } from '../backpressure/requests.ts'

// Simulated timers run in the context of `advance`, which stands for another request.
const tenant = new AsyncLocalStorage<string>()
let seen: Set<string>
const note = (what: string): void => void seen.add(`${what} as ${tenant.getStore()}`)
const listen: Work = ({ signal }) => {
  note('work')
  signal.addEventListener('abort', () => note('abort'))
  return new Promise(() => {})
}

/** An instance of `rig` listens to every event. */
function withoutListeners() {
  const clock = new SimulatedClock()
  return { clock, holdfast: createHoldfast({ engine: memory({ clock }), clock }) }
}

beforeEach(() => {
  seen = new Set()
})

describe.each(Object.entries(CALLBACKS))('%s', (_, call) => {
  it("runs its work and its lease's listeners as its caller", async () => {
    const { clock, process } = rig()
    const plan = [{ fromMs: 2000, untilMs: 5000, refuse: 1 }]
    const { holdfast } = process({ plan, ttlMs: 9000, maxHoldMs: 8000 })
    const events = ['jeopardy', 'secured', 'lost'] as const
    for (const event of events) holdfast.on(event, () => note(event))
    watch(tenant.run('ann', async () => await call(holdfast, listen)))
    await clock.advance(9500)
    expect(seen).toEqual(new Set(['work', 'abort', ...events].map((what) => `${what} as ann`)))
  })

  it('runs its abort listeners as its caller at close', async () => {
    const { clock, process } = rig()
    const { holdfast } = process()
    watch(tenant.run('ann', async () => await call(holdfast, listen)))
    await clock.advance(1500)
    await Promise.all([tenant.run('bob', () => holdfast.close()), clock.advance(1000)])
    expect([...seen]).toEqual(['work as ann', 'abort as ann'])
  })
})

it.each([false, true])('calls onWaiter as each holder, with handover: %s', async (handover) => {
  const { clock, process } = rig()
  const mutex = process().holdfast.mutex('m', { handover })
  for (const name of ['ann', 'bob', 'cy']) {
    void tenant.run(name, async () => {
      const onWaiter = () => {
        note(name)
        return lease.release()
      }
      const lease: Lease = await mutex.acquire({ onWaiter })
    })
  }
  await clock.advance(3000)
  expect([...seen]).toEqual(['ann as ann', 'bob as bob'])
})

it('runs the list, job and onError of a family, and onReplay, as their caller', async () => {
  const { clock, process } = rig()
  const { holdfast } = process({ maxHoldMs: 100 })
  const list = () => {
    note('list')
    return [{ id: 1, everyMs: 1000 }]
  }
  watch(holdfast.once('key', () => 1))
  tenant.run('ann', () => {
    watch(holdfast.once('key', () => 1, { onReplay: () => note('replay') }))
    scheduleEach(holdfast, 'rows', { list, onError: () => note('error') }, listen)
  })
  await clock.advance(1500)
  expect(seen).toEqual(
    new Set(['replay', 'list', 'work', 'abort', 'error'].map((what) => `${what} as ann`)),
  )
})

it("uses the creator's context if another getOrCreate call has queued the entry", async () => {
  const { clock, process } = rig()
  await process().holdfast.mutex('m').acquire({ maxHoldMs: 500 })
  const mutex = process({ maxHoldMs: 100 }).holdfast.mutex('m')
  const source = { get: () => null, create: listen }
  watch(tenant.run('ann', () => mutex.getOrCreate(source, { timeoutMs: 100 })))
  watch(tenant.run('bob', () => mutex.getOrCreate(source)))
  await clock.advance(1000)
  expect([...seen]).toEqual(['work as bob', 'abort as bob'])
})

it('reports a loss as the holder while all() waits, and if a release finds it', async () => {
  const { clock, process } = rig()
  const { holdfast } = process()
  holdfast.on('lost', ({ lease }) => note(lease.name))
  const lease = await tenant.run('ann', () => holdfast.mutex('n').acquire())
  await holdfast.mutex('z').acquire()
  watch(tenant.run('bob', () => holdfast.all(['m', 'z']).acquire()))
  await clock.advance(10)
  for (const name of ['m', 'n']) await process().holdfast.forceRelease(name)
  await lease.release()
  await clock.advance(10_000)
  expect([...seen]).toEqual(['n as ann', 'm as bob'])
})

it("does not let a listener reenter the holder's enclosing locks", async () => {
  const { clock, process } = rig()
  const { holdfast } = process()
  const outer = holdfast.mutex('outer')
  let attempt: Promise<unknown> | undefined
  holdfast.on('lost', () => {
    attempt = outer.tryRun(() => {}, { reentrant: true })
  })
  watch(outer.run(() => holdfast.mutex('m').run(listen, { maxHoldMs: 100 })))
  await clock.advance(200)
  expect(await attempt).toMatchObject({ ran: false })
})

it.each(['released', 'lost'])('does not retain the request of a %s lease', async (state) => {
  const { clock, process } = rig()
  const mutex = process().holdfast.mutex('m', { maxHoldMs: 100 })
  await mutex.run(() => {})
  const request = new WeakRef({})
  const lease = await new AsyncLocalStorage().run(request.deref(), () => mutex.acquire())
  if (state === 'released') await lease.release()
  await clock.advance(5000)
  expect([await countReachable([request]), lease.state]).toEqual([0, state])
})

it('does not retain the requests of leases that are left to expire without listeners', async () => {
  const { holdfast } = withoutListeners()
  const { engine } = holdfast
  const acquire = engine.acquire.bind(engine)
  // Like a server, the engine must store only a claim's data. Its callbacks refer to the caller.
  engine.acquire = (claim) => acquire(JSON.parse(JSON.stringify(claim)))
  const storage = new AsyncLocalStorage()
  const requests: WeakRef<object>[] = []
  for (let index = 0; index < 50; index++) {
    const request = new WeakRef({})
    requests.push(request)
    await storage.run(request.deref(), () => holdfast.mutex(`m${index}`).acquire({ renew: false }))
  }
  // Shared timers and promises keep the context of the first or the latest call.
  expect(await countReachable(requests.slice(5, -5))).toBe(0)
  expect((await holdfast.list()).names).toHaveLength(50)
})

it.each(['abort', 'lost', 'waiter'])(
  'gives an unrenewed lease its context for: %s',
  async (kind) => {
    const { clock, holdfast } = withoutListeners()
    const listener = () => note(kind)
    if (kind === 'lost') holdfast.on('lost', listener)
    await tenant.run('ann', async () => {
      const onWaiter = kind === 'waiter' ? listener : undefined
      const lease = await holdfast.mutex('m').acquire({ renew: false, onWaiter })
      if (kind === 'abort') lease.signal.addEventListener('abort', listener)
    })
    watch(holdfast.mutex('m').acquire())
    await clock.advance(11_000)
    expect([...seen]).toEqual([`${kind} as ann`])
  },
)

// Version 3 of OpenTelemetry's SDK no longer has this manager.
it('works with a context manager that is built on async_hooks', async () => {
  const manager = new AsyncHooksContextManager().enable()
  onTestFinished(() => void manager.disable())
  const key = Symbol('tenant')
  const current = () => manager.active().getValue(key)
  const mutex = rig().process().holdfast.mutex('m', { abortOnRelease: true })
  const lease = await manager.with(ROOT_CONTEXT.setValue(key, 'ann'), () => mutex.acquire())
  const tenants: unknown[] = []
  lease.signal.addEventListener('abort', () => tenants.push(current()))
  // Node calls the destroy hooks in a later turn.
  await new Promise((resolve) => setImmediate(resolve))
  await manager.with(ROOT_CONTEXT.setValue(key, 'bob'), () => {
    const released = lease.release()
    tenants.push(current())
    return released
  })
  expect(tenants).toEqual(['ann', 'bob'])
})

it('calls released in the context of its caller, even if the release had to queue', async () => {
  const { holdfast } = withoutListeners()
  const names = Array.from({ length: 2 * MAX_IN_FLIGHT }, (_, index) => `${index}`)
  const leases = await Promise.all(names.map((name) => holdfast.mutex(name).acquire()))
  holdfast.on('released', ({ lease }) => seen.add(`${lease.name === tenant.getStore()}`))
  await Promise.all(leases.map((lease) => tenant.run(lease.name, () => lease.release())))
  expect(seen).toEqual(new Set(['true']))
})

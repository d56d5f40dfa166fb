import { AsyncLocalStorage } from 'node:async_hooks'
import { expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

const TIMEOUT = { code: 'HOLDFAST_ACQUIRE_TIMEOUT' }

function setUp() {
  const testRig = rig()
  const process = testRig.process()
  const cache: { value?: string } = {}
  const source = {
    get: () => cache.value,
    create: vi.fn(async () => {
      await sleep(testRig.clock, 100)
      cache.value = 'created'
      return cache.value
    }),
  }
  return { ...testRig, ...process, mutex: process.holdfast.mutex('m'), cache, source }
}

it('creates once, with one grant per process, even if reads outlast the creation', async () => {
  const { clock, process, source } = setUp()
  const processes = [process(), process()]
  const calls = processes.flatMap(({ holdfast }) =>
    Array.from({ length: 200 }, (_, delayMs) => {
      const get = async () => {
        const value = source.get()
        await sleep(clock, delayMs)
        return value
      }
      return holdfast.mutex('m').getOrCreate({ ...source, get })
    }),
  )
  await clock.advance(1000)
  expect(new Set(await Promise.all(calls))).toEqual(new Set(['created']))
  expect(source.create).toHaveBeenCalledOnce()
  expect(
    processes.flatMap(({ events }) => events.filter((event) => event === 'granted: m')),
  ).toHaveLength(2)
})

it('treats only undefined and null as missing, and takes no lock on a hit', async () => {
  const { mutex, events } = setUp()
  const read = (value: unknown) => mutex.getOrCreate({ get: () => value, create: () => 'new' })
  for (const value of [0, '', false]) expect(await read(value)).toBe(value)
  expect(events).toEqual([])
  expect(await read(null)).toBe('new')
})

it('shares a failure without remembering it', async () => {
  const { clock, mutex, source } = setUp()
  source.create.mockRejectedValueOnce('failed')
  const calls = [1, 2].map(() => watch(mutex.getOrCreate(source)))
  await clock.advance(0)
  expect(calls.map(({ error }) => error)).toEqual(['failed', 'failed'])
  const retry = mutex.getOrCreate(source)
  await clock.advance(100)
  expect(await retry).toBe('created')
})

it('rejects only the caller that gives up, and never calls its create', async () => {
  const { clock, mutex, source } = setUp()
  const held = await mutex.acquire()
  const stop = new AbortController()
  const unused = { ...source, create: () => 'wrong' }
  const calls = [
    mutex.getOrCreate(unused, { signal: stop.signal }),
    ...[50, 0, 0].map((timeoutMs) => mutex.getOrCreate(unused, { timeoutMs })),
    mutex.getOrCreate(source),
  ].map(watch)
  await clock.advance(50)
  stop.abort('stop')
  await clock.advance(0)
  await held.release()
  await clock.advance(100)
  const timedOut = { error: { ...TIMEOUT, occupant: { identity: held.identity } } }
  expect(calls).toMatchObject([
    { error: 'stop' },
    timedOut,
    timedOut,
    { error: TIMEOUT },
    { value: 'created' },
  ])
})

it('reads once more before a timeout, and leaves the queue', async () => {
  const { cache, clock, holdfast, mutex, source } = setUp()
  await mutex.acquire()
  const call = mutex.getOrCreate(source, { timeoutMs: 50 })
  await clock.advance(10)
  cache.value = 'stored'
  await clock.advance(40)
  expect(await call).toBe('stored')
  expect((await holdfast.inspect('m'))?.waiting).toBe(0)
})

it('times out callers that wait for a creation, but not its own caller', async () => {
  const { clock, mutex, source } = setUp()
  const calls = [1, 2].map(() => watch(mutex.getOrCreate(source, { timeoutMs: 50 })))
  await clock.advance(100)
  expect(calls).toMatchObject([{ value: 'created' }, { error: TIMEOUT }])
})

it('recovers from a hung creation after maxHoldMs', async () => {
  const { clock, mutex, source } = setUp()
  source.create.mockReturnValueOnce(new Promise(() => {}))
  const hung = watch(mutex.getOrCreate(source, { maxHoldMs: 500 }))
  await clock.advance(500)
  const next = watch(mutex.getOrCreate(source))
  await clock.advance(100)
  expect([hung, next]).toMatchObject([{ error: { reason: 'overdue' } }, { value: 'created' }])
})

it('rejects with an engine error in an outage, and as closed after close()', async () => {
  const { clock, process, source } = setUp()
  const { holdfast } = process({ plan: [{ refuse: 1 }] })
  const calls = [{ timeoutMs: 50 }, {}, { throughOutages: true }].map((options) =>
    watch(holdfast.mutex('m').getOrCreate(source, options)),
  )
  await clock.advance(20_000)
  void holdfast.close()
  await clock.advance(5000)
  const failed = { error: { code: 'HOLDFAST_ENGINE_FAILED' } }
  expect(calls).toMatchObject([failed, failed, { error: { code: 'HOLDFAST_CLOSED' } }])
})

it('validates its arguments even on a hit', async () => {
  const { mutex } = setUp()
  const get = () => 1
  await expect(mutex.getOrCreate({ get } as never)).rejects.toThrow('create must be a function')
  await expect(mutex.getOrCreate({ get, create: get }, { ttlMs: 1 })).rejects.toThrow(RangeError)
})

it('falls back in an outage or after a timeout', async () => {
  const { clock, process, mutex, source } = setUp()
  const withFallback = { ...source, fallback: (error: Error) => error.name }
  const offline = process({ plan: [{ refuse: 1 }] }).holdfast.mutex('m')
  await mutex.acquire()
  const calls = [
    offline.getOrCreate(withFallback),
    offline.getOrCreate(withFallback, { timeoutMs: 50 }),
    mutex.getOrCreate(withFallback, { timeoutMs: 50 }),
  ]
  await clock.advance(20_000)
  expect(await Promise.all(calls)).toEqual(['EngineError', 'EngineError', 'AcquireTimeoutError'])
  expect(source.create).not.toHaveBeenCalled()
})

it('does not fall back once create has started', async () => {
  const { mutex } = setUp()
  const create = () => mutex.run(() => 'nested', { timeoutMs: 0 })
  const call = mutex.getOrCreate({ get: () => undefined, create, fallback: () => 'fallback' })
  await expect(call).rejects.toMatchObject(TIMEOUT)
})

it.each([0, 20])('rejects only the deadlocked call if another starts at %i ms', async (startMs) => {
  const { clock, holdfast, mutex, process, source } = setUp()
  const other = process().holdfast
  const get = () => mutex.getOrCreate(source, { onDeadlock: 'reject' })
  watch(other.mutex('m').run(() => sleep(clock, 5).then(() => other.mutex('a').run(() => {}))))
  const nested = watch(holdfast.mutex('a').run(() => sleep(clock, 10).then(get)))
  const unrelated = sleep(clock, startMs).then(get).catch(String)
  await clock.advance(5000)
  expect(nested.error).toMatchObject({ name: 'DeadlockError' })
  expect(await unrelated).toBe('created')
})

it('shares one grant between the calls inside one critical section', async () => {
  const { clock, holdfast, mutex, source, events } = setUp()
  watch(holdfast.mutex('a').run(() => Promise.all([1, 2].map(() => mutex.getOrCreate(source)))))
  await clock.advance(1000)
  expect(events.filter((event) => event === 'granted: m')).toHaveLength(1)
})

it('runs callbacks in the context of their caller, which holds the lock', async () => {
  const { clock, mutex } = setUp()
  const request = new AsyncLocalStorage<string>()
  const seen: unknown[] = []
  const call = (id: string, timeoutMs?: number) => {
    const get = () => void seen.push(`${id} in ${request.getStore()}`)
    const create = () => mutex.run(() => request.getStore(), { reentrant: true })
    return watch(request.run(id, () => mutex.getOrCreate({ get, create }, { timeoutMs })))
  }
  const held = await mutex.acquire()
  const calls = [call('a', 50), call('b')]
  await clock.advance(100)
  await held.release()
  await clock.advance(0)
  expect(calls).toMatchObject([{ error: TIMEOUT }, { value: 'b' }])
  expect(new Set(seen)).toEqual(new Set(['a in a', 'b in b']))
})

it.each(['creating', 'queued'])(
  'never shares a value that get() rejected as stale (%s call)',
  async (role) => {
    const { clock, mutex, process } = setUp()
    let issued = 0
    const token = (lock: typeof mutex, refused?: number) =>
      watch(
        lock.getOrCreate({
          get: () => (issued === 0 || issued === refused ? undefined : issued),
          create: async () => {
            await sleep(clock, 100)
            issued += 1
            return await sleep(clock, 100).then(() => issued)
          },
        }),
      )
    const first = token(role === 'creating' ? mutex : process().holdfast.mutex('m'))
    await clock.advance(50)
    const queued = token(mutex)
    await clock.advance(100)
    const refusing = [token(mutex, 1), token(mutex, 1)]
    await clock.advance(1000)
    expect([first, queued, ...refusing].map(({ value }) => value)).toEqual([1, 1, 2, 2])
  },
)

it('keeps one timeout for a caller that has to wait again', async () => {
  const { clock, mutex, process, source } = setUp()
  watch(mutex.getOrCreate(source))
  await clock.advance(50)
  watch(process().holdfast.mutex('m').acquire())
  const refusing = watch(mutex.getOrCreate({ ...source, get: () => null }, { timeoutMs: 200 }))
  await clock.advance(199)
  expect(refusing.settled).toBe(false)
  await clock.advance(1)
  expect(refusing.error).toMatchObject({ ...TIMEOUT, timeoutMs: 200 })
})

it('shares a missing value with callers that arrive during its creation', async () => {
  const { clock, mutex } = setUp()
  const source = { get: () => null, create: vi.fn(() => sleep(clock, 100).then(() => null)) }
  const calls = [0, 50].map((ms) => watch(sleep(clock, ms).then(() => mutex.getOrCreate(source))))
  await clock.advance(100)
  expect([calls, source.create.mock.calls.length]).toMatchObject([
    [{ value: null }, { value: null }],
    1,
  ])
})

it('calls onWaiter for a caller that shares the call', async () => {
  const { clock, mutex } = setUp()
  const onWaiter = vi.fn()
  const source = { get: () => null, create: () => sleep(clock, 5000) }
  watch(mutex.getOrCreate(source, { onWaiter }))
  await clock.advance(2100)
  expect(onWaiter).not.toHaveBeenCalled()
  watch(mutex.getOrCreate(source))
  await clock.advance(1)
  expect(onWaiter).toHaveBeenCalledOnce()
})

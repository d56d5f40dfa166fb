import { describe, expect, it } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'

describe('inspect', () => {
  it('reports the holders of every kind of lock, and how long they have held it', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ label: 'importer' })
    const pool = holdfast.semaphore('pool', { capacity: 3 })
    await pool.acquire({ permits: 2 })
    await clock.advance(500)
    await pool.acquire()
    const { read, write } = holdfast.readWriteLock('config')
    await read.acquire()
    await read.acquire()
    watch(write.acquire({ label: 'deploy' }))
    await holdfast.election('leader').campaign({ note: 'me' })
    await clock.advance(500)
    const seen = await process().holdfast.inspect('pool')
    expect(seen).toMatchObject({ kind: 'semaphore', capacity: 3, waiting: 0 })
    expect(seen?.holders).toMatchObject([
      { permits: 2, heldMs: 1000, about: { label: 'importer', pid: expect.any(Number) } },
      { permits: 1, heldMs: 500, about: { host: expect.any(String) } },
    ])
    const config = await holdfast.inspect('config')
    expect(config?.holders.map(({ permits, heldMs }) => [permits, heldMs])).toEqual([
      [1, 500],
      [1, 500],
    ])
    expect(config?.waiters).toMatchObject([{ permits: 2 ** 31 - 1, about: { label: 'deploy' } }])
    expect((await holdfast.inspect('leader'))?.holders).toMatchObject([
      { heldMs: 500, about: { label: 'importer', note: 'me' } },
    ])
  })
})

describe('names', () => {
  it('iterates over all pages, and yields each name once', async () => {
    const { process } = rig()
    const { engine, holdfast } = process()
    for (let index = 0; index < 25; index++) await holdfast.mutex(`a${index}`).acquire()
    await holdfast.semaphore('b', { capacity: 2 }).acquire()
    const found = []
    for await (const name of holdfast.names({ prefix: 'a', limit: 4 })) found.push(name)
    expect(found.length).toBe(25)
    const pages = [
      { names: ['x', 'y'], cursor: '1' },
      { names: [], cursor: '2' },
      { names: ['y', 'z'] },
    ]
    Object.assign(engine, { list: async () => pages.shift() })
    const odd = []
    for await (const name of holdfast.names()) odd.push(name)
    expect(odd).toEqual(['x', 'y', 'z'])
  })

  // SQLite's cursor is a name with two bytes for each NUL, and a quorum adds a prefix.
  it('accepts the longest cursor that an engine can return', async () => {
    const { engine, holdfast } = rig().process()
    const cursor = `0 1 ${'\u0001a'.repeat(1024)}`
    const pages = [{ names: ['x'], cursor }, { names: ['y'] }]
    Object.assign(engine, { list: async () => pages.shift() })
    const found = []
    for await (const name of holdfast.names()) found.push(name)
    expect(found).toEqual(['x', 'y'])
    await expect(holdfast.list({ cursor: 'x'.repeat(5000) })).rejects.toThrow(
      'cursor must be at most 4096 bytes of UTF-8, got 5000.',
    )
  })

  it('validates its options like list(), and rejects after close()', async () => {
    const { process } = rig()
    const { holdfast } = process()
    await expect(holdfast.names({ limit: 0 }).next()).rejects.toThrow('limit must be a whole')
    await expect(holdfast.names(null as never).next()).rejects.toThrow('options must be an object')
    await holdfast.close()
    await expect(holdfast.names().next()).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})

describe('forceRelease', () => {
  it('releases every holder, and grants the next waiter a higher fencing token', async () => {
    const { clock, process } = rig()
    const { holdfast, events } = process({ label: 'stuck' })
    const pool = holdfast.semaphore('pool', { capacity: 2, minHoldMs: 60_000, lockDelayMs: 60_000 })
    const leases = [await pool.acquire(), await pool.acquire()]
    const signals = leases.map(({ signal }) => signal)
    const waiter = watch(pool.acquire({ permits: 2 }))
    await clock.advance(1)
    const report = await process().holdfast.forceRelease('pool')
    expect(report.name).toBe('pool')
    expect(report.broken.map(({ identity }) => identity)).toEqual(leases.map((x) => x.identity))
    expect(report.broken[0]).toMatchObject({ about: { label: 'stuck' }, heldMs: 1 })
    await clock.advance(1)
    for (const { fence } of leases) expect(waiter.value?.fence).toBeGreaterThan(fence)
    // The former holders find out at their next renewal.
    await clock.advance(6000)
    for (const { reason } of signals) {
      expect(reason).toMatchObject({ code: 'HOLDFAST_LEASE_LOST', reason: 'refused' })
    }
    expect(events.filter((each) => each === 'lost: refused').length).toBe(2)
    expect(waiter.value?.held).toBe(true)
    expect(await leases[0]?.release()).toBe(false)
  })

  it('also ends the cooldowns of minHoldMs and lockDelayMs', async () => {
    const { clock, process, store } = rig()
    const { holdfast } = process()
    const pool = holdfast.semaphore('pool', { capacity: 4 })
    for (const minHoldMs of [60_000, 60_000]) await (await pool.acquire({ minHoldMs })).release()
    await pool.acquire({ lockDelayMs: 60_000, ttlMs: 100, renew: false })
    await clock.advance(200)
    const lease = await pool.acquire()
    const { broken } = await holdfast.forceRelease('pool')
    expect(broken.map(({ identity }) => identity).toSorted()).toEqual(['', '', '', lease.identity])
    expect(store.size.locks).toBe(0)
  })

  it('releases only the holders that `only` selects by identity or fencing token', async () => {
    const { process } = rig()
    const { holdfast } = process()
    const pool = holdfast.semaphore('pool', { capacity: 5 })
    const [one, two, three] = [await pool.acquire(), await pool.acquire(), await pool.acquire()]
    const kept = [await pool.acquire(), await pool.acquire({ minHoldMs: 60_000 })]
    const rest = (await pool.tryAcquire({ minHoldMs: 60_000 })) ?? kept[1]
    for (const lease of kept) await lease?.release()
    const only = [one.identity, two.fence, rest?.fence ?? 0, 'gone', 7]
    const { broken } = await holdfast.forceRelease('pool', { only })
    expect(broken.map(({ fence }) => fence)).toEqual([one.fence, two.fence, rest?.fence])
    const left = await holdfast.inspect('pool')
    expect(left?.holders.map(({ identity }) => identity)).toEqual([three.identity])
    expect((await holdfast.forceRelease('pool', { only: [] })).broken).toEqual([])
    for (const wrong of ['', 0, 1.5, null]) {
      await expect(holdfast.forceRelease('pool', { only: [wrong as never] })).rejects.toThrow(
        'only must contain identities or fencing tokens, got',
      )
    }
    await expect(holdfast.forceRelease('pool', { only: 'x' as never })).rejects.toThrow('an array')
  })

  it('does not release a holder that acquired the lock after the inspection', async () => {
    const { process } = rig()
    const { engine, holdfast } = process()
    const mutex = holdfast.mutex('m', { minHoldMs: 60_000 })
    await (await mutex.acquire()).release()
    const release = engine.release.bind(engine)
    let next: string | undefined
    engine.release = async (entry, options) => {
      engine.release = release
      // The minimum hold ends, and that of another holder begins, before the request arrives.
      await release({ ...entry, fence: undefined } as never, options)
      const later = await mutex.acquire()
      await later.release()
      next = String(later.fence)
      return await release(entry, options)
    }
    expect((await holdfast.forceRelease('m')).broken).toEqual([])
    expect(String((await holdfast.inspect('m'))?.holders[0]?.fence)).toBe(next)
  })

  it('does nothing if the lock is free', async () => {
    const { process } = rig()
    const { engine, holdfast } = process()
    expect(await holdfast.forceRelease('m')).toEqual({ name: 'm', broken: [] })
    // Held during the inspection, but released before the forced release.
    await holdfast.mutex('m').acquire()
    Object.assign(engine, { release: async () => false })
    expect((await holdfast.forceRelease('m')).broken).toEqual([])
    await expect(holdfast.forceRelease('')).rejects.toThrow('name must not be empty')
  })

  it('reports a holder as released if only the reply was lost', async () => {
    const { clock, process } = rig()
    const { engine, holdfast } = process()
    await holdfast.mutex('m').acquire()
    const broken = process({
      plan: [{ operations: ['release'], untilMs: 5, loseReply: 1, patienceMs: 10 }],
    }).holdfast
    const done = watch(broken.forceRelease('m'))
    await clock.advance(500)
    expect(done.value?.broken.length).toBe(1)
    // A request that certainly did not run is not counted as a release.
    await holdfast.mutex('n').acquire()
    const refused = process({
      plan: [{ operations: ['release'], untilMs: clock.now() + 1, refuse: 1 }],
    }).holdfast
    const late = watch(refused.forceRelease('n'))
    const { holders } = (await engine.inspect('n')) ?? { holders: [] }
    await engine.release(
      { ...holders[0], name: 'n', minHoldMs: 0, shape: { kind: 'mutex', capacity: 1 } } as never,
      { force: true },
    )
    await clock.advance(500)
    expect(late.value?.broken).toEqual([])
    const bug = new TypeError('a bug')
    Object.assign(engine, { release: () => Promise.reject(bug) })
    await holdfast.mutex('o').acquire()
    await expect(holdfast.forceRelease('o')).rejects.toBe(bug)
  })
})

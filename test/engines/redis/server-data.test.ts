// @module-tag redis

import { AcquireTimeoutError, ShapeError } from 'holdfast'
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import {
  clientKinds,
  loadScripts,
  mustAcquire,
  type Opened,
  open,
  type Settings,
  timesRun,
} from '../../support/clients/holdfasts.ts'
import { connect } from '../../support/clients/raw-redis.ts'
import { writeJobHistory } from '../../support/jobs/write-history.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { describeOnce, describeServers } from '../../support/servers/servers-under-test.ts'
import { watch } from '../../support/simulation/rig.ts'
import { timeoutErrorOf } from '../../support/timing.ts'
import { until } from '../../support/until.ts'

const LONGEST_MS = 2_147_483_647
const KEY = 'holdfast:job'

describeServers('when the data of a held lock changes, Holdfast', (name) => {
  let server: RunningServer
  beforeAll(async () => {
    server = await startServer({ server: name })
  })
  afterAll(() => server.stop())
  beforeEach(() => server.call('flushall'))

  const openHere = (settings: Settings = {}): Promise<Opened> =>
    open('ioredis', { port: server.port }, { ttlMs: 3000, ...settings })
  const waits = async (one: Opened, times = 1): Promise<void> => {
    const joined = () => one.events.filter((each) => each === 'waiting: job').length >= times
    await until(joined, { what: 'the wait' })
  }

  it.each([
    ['in order when deleted', true, () => server.call('del', KEY)],
    // The queue is gone too, so the first waiter to poll wins.
    ['when flushed with everything else', false, () => server.call('flushall')],
  ])('notifies the holder and serves the waiters %s', async (_, inOrder, change) => {
    await using holder = await openHere()
    await using one = await openHere()
    await using two = await openHere()
    const lease = await mustAcquire(holder.holdfast, 'job', { ttlMs: 3000 })
    const order: string[] = []
    let fence = lease.fence
    const serve = (who: string, from: Opened) =>
      from.holdfast.mutex('job').run((granted) => {
        order.push(who)
        expect(granted.fence).toBeGreaterThan(fence)
        fence = granted.fence
      })
    const first = serve('first', one)
    await waits(one)
    const second = serve('second', two)
    await waits(two)
    await change()
    await Promise.all([first, second])
    expect(inOrder ? order : order.toSorted()).toEqual(['first', 'second'])
    await until(() => holder.events.includes('lost: refused'), { what: 'the loss' })
    expect([lease.held, lease.signal.aborted]).toEqual([false, true])
    expect(await lease.release()).toBe(false)
  })

  it('notifies the holder if its value was overwritten, and keeps the new value', async () => {
    await using holder = await openHere()
    await using waiter = await openHere()
    const lease = await mustAcquire(holder.holdfast, 'job', { ttlMs: 3000 })
    const next = waiter.holdfast.mutex('job').acquire()
    await waits(waiter)
    await server.call('set', KEY, 'stranger')
    // Long before the lease's deadline, because a refusal is final.
    await until(() => holder.events.some((each) => each.startsWith('lost')), { what: 'the loss' })
    expect(holder.events).toContain('lost: refused')
    expect(await lease.release()).toBe(false)
    expect(await timeoutErrorOf(holder.holdfast.mutex('job'), 300)).toSatisfy(
      (error) => error instanceof AcquireTimeoutError && error.occupant?.identity === 'stranger',
    )
    expect(await server.cli('get', KEY)).toBe('stranger')
    await server.call('del', KEY)
    expect((await next).fence).toBeGreaterThan(lease.fence)
  })

  it('notifies the holder and the waiters if the key has another type, and keeps the key', async () => {
    await using holder = await openHere()
    await using waiter = await openHere()
    const lease = await mustAcquire(holder.holdfast, 'job', { ttlMs: 3000 })
    const next = watch(waiter.holdfast.mutex('job').acquire())
    await waits(waiter)
    // Replaced atomically, so that the waiter never finds the lock free.
    await server.call('rpush', 'list', 'not a lock')
    await server.call('rename', 'list', KEY)
    await until(() => holder.events.includes('lost: refused'), { what: 'the loss' })
    await until(() => next.settled, { what: 'the wait to settle' })
    expect(next.error).toBeInstanceOf(ShapeError)
    await expect(holder.holdfast.mutex('job').tryAcquire()).rejects.toBeInstanceOf(ShapeError)
    expect(await lease.release()).toBe(false)
    expect(await server.call('lrange', KEY, 0, -1)).toEqual(['not a lock'])
  })

  it.each(['line', 'alive', 'places'])(
    'frees a released lock even if ~%s has another type',
    async (part) => {
      await using holder = await openHere()
      await using waiter = await openHere({ ttlMs: 1500 })
      const lease = await mustAcquire(holder.holdfast, 'job', { ttlMs: 60_000, renew: false })
      const next = watch(waiter.holdfast.mutex('job').acquire())
      await waits(waiter)
      await server.call('set', `{holdfast:job}~${part}`, 'not a line')
      await expect(lease.release()).rejects.toThrow('WRONGTYPE')
      expect(await server.call('exists', KEY)).toBe(0)
      await server.call('del', `{holdfast:job}~${part}`)
      await until(() => next.settled, { what: 'the wait to settle' })
    },
  )

  it('reports only that name as unreadable if a queue key has another type', async () => {
    const key = '{holdfast:bad}~line'
    await using one = await openHere({ ttlMs: 60_000 })
    const { holdfast } = one
    for (const name of ['bad', 'good']) {
      await writeJobHistory(holdfast, name)
      await holdfast.mutex(name).acquire({ ttlMs: 60_000, renew: false })
    }
    await server.call('set', key, 'of another program')
    const { problems, locks, jobs } = await holdfast.status({ graceMs: 600_000 })
    expect(problems).toMatchObject([
      { type: 'jobs-unreadable', names: ['bad'], error: expect.stringContaining('wrong type') },
    ])
    expect([locks.at(-1)?.name, jobs.at(-1)?.name]).toEqual(['good', 'good'])
    await expect(holdfast.deadlocks()).rejects.toThrow('WRONGTYPE')
    expect(await server.call('get', key)).toBe('of another program')
    await server.call('del', key)
  })

  it('keeps fencing tokens increasing if only the token key is deleted', async () => {
    await using one = await openHere()
    const lease = await mustAcquire(one.holdfast, 'job')
    await server.call('del', '{holdfast:job}~fence')
    await lease.renew()
    expect(lease.held).toBe(true)
    await lease.release()
    await server.call('del', '{holdfast:job}~fence')
    expect((await mustAcquire(one.holdfast, 'job')).fence).toBeGreaterThan(lease.fence)
  })

  it('keeps working if the script cache is flushed before every step', async () => {
    await using holder = await openHere({ ttlMs: 60_000 })
    await using waiter = await openHere({ ttlMs: 60_000 })
    const forget = () => server.call('script', 'flush')
    await forget()
    const lease = await mustAcquire(holder.holdfast, 'job')
    await forget()
    const next = waiter.holdfast.mutex('job').acquire()
    await waits(waiter)
    await forget()
    await lease.renew()
    await forget()
    expect((await holder.holdfast.inspect('job'))?.waiting).toBe(1)
    await forget()
    expect(await lease.release()).toBe(true)
    const granted = await next
    await forget()
    expect(await granted.release()).toBe(true)
    // Many at once, sent before the first of them is refused: one of them sends the whole script.
    const before = await timesRun(server, 'eval')
    await forget()
    const names = Array.from({ length: 50 }, (_, index) => `job ${index}`)
    const leases = await Promise.all(names.map((each) => mustAcquire(holder.holdfast, each)))
    await forget()
    const released = await Promise.all(leases.map((each) => each.release()))
    expect(released).toEqual(names.map(() => true))
    // Each burst may also need the script for batches.
    expect((await timesRun(server, 'eval')) - before).toBeLessThanOrEqual(4)
  })

  it('keeps a lease across a restart that preserved the data', async () => {
    await using one = await openHere()
    const lease = await mustAcquire(one.holdfast, 'job', { ttlMs: 20_000 })
    await server.restart({ keepData: true })
    await lease.renew()
    expect(await lease.release()).toBe(true)
    // A snapshot can lack later leases, so the restart has started a recovery pause.
    expect(await one.holdfast.endRecovery()).toBe(true)
    expect((await mustAcquire(one.holdfast, 'job')).fence).toBeGreaterThan(lease.fence)
  })

  describe('with extreme durations', () => {
    const left = async (key = KEY): Promise<number> => Number(await server.call('pttl', key))

    it.each([
      ['the shortest ttl', { ttlMs: 20 }, 20],
      ['the longest ttl', { ttlMs: LONGEST_MS }, LONGEST_MS],
      // A lease that expires before a slow machine receives it would block the lock for good.
      ['the longest delay', { ttlMs: 5000, lockDelayMs: LONGEST_MS - 5000 }, LONGEST_MS],
      ['the longest hold', { ttlMs: 5000, minHoldMs: LONGEST_MS }, LONGEST_MS],
    ])('sets the matching key expiry for %s at every step', async (_, lease, keyTtlMs) => {
      // The lock of a previous attempt would otherwise stay held.
      await server.call('del', KEY)
      await using one = await openHere({ ...lease, fenceTtlMs: 1000 })
      const expectTtls = async () => {
        // Read first, so that a slow machine makes it seem longer, not shorter.
        const fenceMs = await left('{holdfast:job}~fence')
        const leftMs = await left()
        expect(leftMs).toBeLessThanOrEqual(keyTtlMs)
        expect(leftMs === -1 || leftMs < -2).toBe(false)
        if (keyTtlMs === LONGEST_MS) expect(leftMs).toBeGreaterThan(LONGEST_MS - 60_000)
        // The fencing token is kept at least as long as the lock.
        expect(fenceMs).toBeGreaterThan(leftMs - 100)
      }
      const held = await mustAcquire(one.holdfast, 'job')
      await expectTtls()
      await held.renew().catch(() => {})
      await expectTtls()
      const waiting = watch(one.holdfast.mutex('job').acquire({ timeoutMs: 200 }))
      await held.release()
      if (keyTtlMs < LONGEST_MS) {
        await until(() => waiting.settled, { what: 'the waiter to be granted' })
        await expectTtls()
        await waiting.value?.release()
        await until(async () => (await left()) === -2, { what: 'the lock to be free' })
      }
    })

    it('rejects durations out of range before sending anything', async () => {
      await using one = await openHere()
      await one.holdfast.inspect('warm-up')
      await server.call('config', 'resetstat')
      const wrong = [0, -1, 19, 0.5, 18.5, Number.NaN, Number.POSITIVE_INFINITY, LONGEST_MS + 1]
      for (const ttlMs of wrong) {
        await expect(one.holdfast.mutex('job').tryAcquire({ ttlMs })).rejects.toThrow(/ttlMs/)
      }
      for (const value of [-1, -0.5, Number.NaN, LONGEST_MS + 1]) {
        // What is left of a deadline may be a part of a millisecond, or less than nothing.
        const others = value < 0 ? [] : ['timeoutMs']
        for (const option of ['minHoldMs', 'lockDelayMs', ...others]) {
          const call = one.holdfast.mutex('job').acquire({ [option]: value })
          await expect(call).rejects.toThrow(option)
        }
      }
      const sum = one.holdfast.mutex('job').tryAcquire({ ttlMs: 20, lockDelayMs: LONGEST_MS })
      await expect(sum).rejects.toThrow(RangeError)
      expect(await server.cli('info', 'commandstats')).not.toMatch(/cmdstat_eval/)
      expect(await server.call('exists', KEY)).toBe(0)
    })
  })
})

for (const clientKind of clientKinds)
  describeOnce(`database and prefix given to ${clientKind}`, () => {
    it('are used for every key of a lock, and for nothing else', async () => {
      await using server = await startServer()
      await loadScripts(server)
      const keyPrefix = clientKind === 'a URL' ? '' : 'app:'
      const target = { port: server.port, db: 3, ...(keyPrefix === '' ? {} : { keyPrefix }) }
      await using one = await open(clientKind, target, { prefix: 'locks:' })
      await using two = await open(clientKind, target, { prefix: 'locks:' })
      const lease = await mustAcquire(one.holdfast, 'job')
      const next = two.holdfast.mutex('job').acquire()
      await until(() => two.events.includes('waiting: job'), { what: 'the wait' })
      expect(await two.holdfast.mutex('job').tryAcquire()).toBeNull()

      const raw = await connect(server.port)
      expect(await raw.call('dbsize')).toBe(0)
      await raw.call('select', 3)
      expect(await raw.call('get', `${keyPrefix}locks:job`)).toBe(lease.identity)
      const keys = (await raw.call('keys', '*')) as string[]
      expect(keys).toHaveLength(7)
      expect(keys.filter((key) => !key.startsWith(keyPrefix))).toEqual([])
      expect(keys.filter((key) => !/locks:(job|~clock|\}~history$)/.test(key))).toEqual([])
      raw.close()

      expect((await one.holdfast.inspect('job'))?.waiting).toBe(1)
      expect((await one.holdfast.list()).names).toEqual(['job'])
      await lease.renew()
      expect(await lease.release()).toBe(true)
      const granted = await next
      expect(granted.fence).toBeGreaterThan(lease.fence)
      expect(await granted.release()).toBe(true)
      expect(await server.call('dbsize')).toBe(0)
    })

    it('share a lock with SET NX PX programs if the prefix is empty', async () => {
      await using server = await startServer()
      await using one = await open(clientKind, { port: server.port }, { prefix: '' })
      const lease = await mustAcquire(one.holdfast, 'job')
      expect(await server.call('set', 'job', 'mine', 'NX', 'PX', 5000)).toBeNull()
      await lease.release()
      expect(await server.call('set', 'job', 'mine', 'NX', 'PX', 5000)).toBe('OK')
      expect(await one.holdfast.mutex('job').tryAcquire()).toBeNull()
      const next = watch(one.holdfast.mutex('job').acquire())
      await until(() => one.events.includes('waiting: job'), { what: 'the wait' })
      // The other program sends no notification, and its TTL has not expired yet.
      await server.call('del', 'job')
      await until(() => next.settled, { what: 'a poll of the foreign key', timeoutMs: 2500 })
      expect(next.value?.held).toBe(true)
    })
  })

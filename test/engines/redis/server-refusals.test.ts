// @module-tag redis

import { mkdir, rm } from 'node:fs/promises'
import { join } from 'node:path'
import { withTimeWindows } from 'holdfast/testing'
import { beforeEach, describe, expect, it } from 'vitest'
import { enqueue, freshName, openEngines, queueEntry } from '../../../src/testing/contract/steps.ts'
import { clients, mustAcquire, open } from '../../support/clients/holdfasts.ts'
import { connect } from '../../support/clients/raw-redis.ts'
import {
  freePort,
  type RunningServer,
  startReplica,
  startServer,
} from '../../support/servers/servers.ts'
import { describeOnce, describeServers } from '../../support/servers/servers-under-test.ts'
import { watch } from '../../support/simulation/rig.ts'
import { withStallWindows } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { redisWorld } from '../contract/redis-world.ts'

const LONG_MS = 120_000

interface Refusal {
  /** The word that the server's error begins with. */
  readonly word: string
  readonly args?: readonly string[]
  /** The error is not transient, so the release is not retried and the lease must expire. */
  readonly lasting?: true
  readonly begin: (server: RunningServer) => Promise<unknown>
  readonly end: (server: RunningServer) => Promise<unknown>
}

const set = async (server: RunningServer, name: string, value: string | number) =>
  await server.call('config', 'set', name, value)

const refusals: readonly Refusal[] = [
  {
    word: 'READONLY',
    begin: async (server) => await server.call('replicaof', '127.0.0.1', await freePort()),
    end: (server) => server.call('replicaof', 'no', 'one'),
  },
  {
    word: 'MASTERDOWN',
    args: ['--replica-serve-stale-data', 'no'],
    begin: async (server) => await server.call('replicaof', '127.0.0.1', await freePort()),
    end: (server) => server.call('replicaof', 'no', 'one'),
  },
  {
    word: 'NOREPLICAS',
    begin: (server) => set(server, 'min-replicas-to-write', 1),
    end: (server) => set(server, 'min-replicas-to-write', 0),
  },
  {
    word: 'MISCONF',
    async begin(server) {
      await set(server, 'save', '3600 1')
      // The dump cannot be put where a folder is.
      await mkdir(join(server.dir, 'dump.rdb', 'in-the-way'), { recursive: true })
      await server.call('bgsave')
      await until(
        async () =>
          (await server.cli('info', 'persistence')).includes('rdb_last_bgsave_status:err'),
        { what: 'the save to fail' },
      )
    },
    async end(server) {
      await rm(join(server.dir, 'dump.rdb'), { recursive: true })
      await set(server, 'save', '')
    },
  },
  {
    word: 'BUSY',
    args: ['--lua-time-limit', '20'],
    async begin(server) {
      const raw = await connect(server.port)
      raw.call('eval', 'while true do end', 0).then(
        () => raw.close(),
        () => raw.close(),
      )
      await until(
        async () =>
          await server.cli('ping').then(
            () => false,
            () => true,
          ),
        {
          what: 'the script to keep the server busy',
        },
      )
    },
    end: (server) => server.call('script', 'kill'),
  },
  {
    word: 'NOPERM',
    lasting: true,
    begin: (server) => server.call('acl', 'setuser', 'default', '-evalsha', '-eval'),
    end: (server) => server.call('acl', 'setuser', 'default', '+evalsha', '+eval'),
  },
]

describeServers('a server that rejects commands', (name) => {
  describe.each(refusals)('with $word', ({ word, args = [], lasting, begin, end }) => {
    const clientKind = clients[word.length % clients.length] ?? 'ioredis'

    it('ends no lease, is not mistaken for contention, and receives the release later', async () => {
      await using server = await startServer({ server: name, args })
      const settings = { ttlMs: LONG_MS, requestTimeoutMs: 300 }
      await using one = await open(clientKind, { port: server.port }, settings)
      const held = await mustAcquire(one.holdfast, 'held', { ttlMs: 5000 })
      const left = await mustAcquire(one.holdfast, 'left', lasting ? { ttlMs: 2000 } : {})
      const next = watch(one.holdfast.mutex('left').acquire({ ttlMs: 5000 }))
      await until(() => one.events.includes('waiting: left'), { what: 'the next to wait' })

      await begin(server)
      // After a reconnect, the client itself refuses to write to a replica.
      const message = expect.stringMatching(word === 'MASTERDOWN' ? /MASTERDOWN|READONLY/ : word)
      const refused = { code: 'HOLDFAST_ENGINE_FAILED', message }
      // The lock is held, but this server must not report it as contention.
      await expect(one.holdfast.mutex('held').tryAcquire()).rejects.toMatchObject(refused)
      await expect(one.holdfast.mutex('free').tryAcquire()).rejects.toMatchObject(refused)
      await expect(held.renew()).rejects.toMatchObject(refused)
      await expect(left.release()).rejects.toMatchObject(refused)
      await until(() => one.events.includes('jeopardy: held'), { what: 'its own renewal to fail' })
      expect([held.held, held.signal.aborted]).toEqual([true, false])
      await end(server)

      await until(() => next.settled, { what: 'the release to arrive' })
      expect(next.error).toBeUndefined()
      expect(next.value?.held).toBe(true)
      await until(async () => await held.renew().then(() => true), { what: 'a renewal' })
      expect([held.held, held.state]).toEqual([true, 'held'])
      await mustAcquire(one.holdfast, 'free')
    })
  })

  it('because it is out of memory still renews and releases', async () => {
    await withStallWindows(async ({ scale, openWindow }) => {
      await using server = await startServer({ server: name })
      const settings = { ttlMs: LONG_MS, requestTimeoutMs: 300 }
      await using one = await open('ioredis', { port: server.port }, settings)
      const other = await mustAcquire(one.holdfast, 'other')
      const beforeExpiry = openWindow(400 * scale)
      const waiting = watch(one.holdfast.mutex('other').acquire({ ttlMs: 900 * scale }))
      await until(() => one.events.includes('waiting: other'), { what: 'the wait' })
      const lease = await mustAcquire(one.holdfast, 'job', { ttlMs: 900 * scale })
      await set(server, 'maxmemory', 1)
      const refused = { code: 'HOLDFAST_ENGINE_FAILED', message: expect.stringContaining('OOM') }
      await expect(one.holdfast.mutex('free').tryAcquire()).rejects.toMatchObject(refused)
      await expect(one.holdfast.mutex('other').acquire({ timeoutMs: 1000 })).rejects.toMatchObject(
        refused,
      )
      // Renewed in the same request as a waiter, whose renewal needs memory.
      const end = performance.now() + 1800 * scale
      await until(() => performance.now() > end, {
        what: 'two TTLs',
        timeoutMs: 20_000,
      })
      await beforeExpiry(async () => {
        expect(one.events.filter((each) => /^(lost|jeopardy)/.test(each))).toEqual([])
        expect(lease.held).toBe(true)
        expect(await lease.release()).toBe(true)
      })
      expect(await server.call('exists', 'holdfast:job')).toBe(0)
      expect(waiting.settled).toBe(false)
      expect(await other.release()).toBe(true)
      await until(() => waiting.settled, { what: 'the waiter to be served' })
      expect(waiting.error).toBeUndefined()
      await beforeExpiry(() => expect(waiting.value?.held).toBe(true))
    })
  })

  it('while loading its data is unavailable, and then still has the lock', async () => {
    await withTimeWindows(async ({ scale, openWindow }) => {
      const args = [
        '--key-load-delay',
        `${3000 * scale}`,
        '--loading-process-events-interval-bytes',
        '1024',
      ]
      await using server = await startServer({ server: name, args })
      await using one = await open(
        'ioredis',
        { port: server.port },
        { requestTimeoutMs: 200 * scale },
      )
      const lease = await mustAcquire(one.holdfast, 'job', { ttlMs: LONG_MS })
      await server.call(
        'eval',
        "for i = 1, 400 do redis.call('SET', i, string.rep('x', 1024)) end",
        0,
      )
      // A slower restart leaves the client in a reconnection backoff longer than its timeout.
      const beforeBackoff = openWindow(200 * scale)
      await server.restart({ keepData: true, whileLoading: true })
      const refused = {
        code: 'HOLDFAST_ENGINE_FAILED',
        message: expect.stringContaining('LOADING'),
      }
      const attempt = watch(one.holdfast.mutex('job').tryAcquire())
      await until(() => attempt.settled, { what: 'the attempt to end' })
      expect(attempt.value).toBeFalsy()
      await beforeBackoff(() => expect(attempt.error).toMatchObject(refused))
      await until(async () => await lease.renew().then(() => true), {
        what: 'the data to be loaded',
        timeoutMs: 60_000,
      })
      expect(lease.held).toBe(true)
      expect(await one.holdfast.mutex('job').tryAcquire()).toBeNull()
    })
  })
})

describeOnce('a replica', () => {
  let events: unknown[]
  beforeEach(() => {
    events = []
  })

  it('fails an acquire instead of reporting the lock as held or free', async () => {
    await using primary = await startServer()
    await using replica = await startReplica(primary)
    await using there = await open('ioredis', { port: replica.port }, { requestTimeoutMs: 200 })
    await using here = await open('ioredis', { port: primary.port }, { ttlMs: LONG_MS })
    const taken = await mustAcquire(here.holdfast, 'taken')
    await until(async () => (await replica.call('exists', 'holdfast:taken')) === 1, {
      what: 'the replica to follow',
    })
    for (const lock of ['taken', 'free']) {
      const call = there.holdfast.mutex(lock).tryAcquire()
      await call.then(
        (answer) => events.push(answer),
        (error: unknown) => events.push((error as { code: string }).code),
      )
    }
    expect(events).toEqual(['HOLDFAST_ENGINE_FAILED', 'HOLDFAST_ENGINE_FAILED'])
    await expect(there.holdfast.mutex('taken').acquire({ timeoutMs: 200 })).rejects.toMatchObject({
      code: 'HOLDFAST_ENGINE_FAILED',
    })
    expect(taken.held).toBe(true)
  })

  it('does not end a lease that is missing from its data', async () => {
    await using other = await startServer()
    await using server = await startServer()
    const settings = { requestTimeoutMs: 200, ttlMs: 20_000 }
    await using one = await open('ioredis', { port: server.port }, settings)
    const lease = await mustAcquire(one.holdfast, 'job')
    const left = await mustAcquire(one.holdfast, 'left')
    // It becomes a replica of a server that knows no lock at all.
    await server.call('replicaof', other.host, other.port)
    await until(async () => (await server.cli('dbsize')) === '0', { what: 'it to be in step' })
    const refused = { code: 'HOLDFAST_ENGINE_FAILED' }
    await expect(lease.renew()).rejects.toMatchObject(refused)
    expect([lease.held, lease.signal.aborted]).toEqual([true, false])
    await expect(left.release()).rejects.toMatchObject(refused)
  })

  it('still notifies a waiter of its grant after rejecting one of its requests', async () => {
    await using server = await startServer()
    const world = await redisWorld(server)
    const [one, other] = await openEngines(world, 2)
    const name = freshName()
    const holder = queueEntry(name)
    const waiter = queueEntry(name)
    await one!.acquire({ ...holder, wait: false })
    const { ticket } = await enqueue(other!, waiter)
    const news = other!.wait(waiter, new AbortController().signal)
    await set(server, 'min-replicas-to-write', 1)
    await expect(other!.acquire({ ...waiter, wait: true, ticket })).rejects.toThrow('NOREPLICAS')
    await set(server, 'min-replicas-to-write', 0)
    await one!.release(holder)
    expect(await news).toMatchObject({ state: 'held' })
    await world.stop()
  })
})

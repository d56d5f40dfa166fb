// @module-tag redis

import type { Holdfast } from 'holdfast'
import { Cluster } from 'ioredis'
import {
  afterAll,
  afterEach,
  beforeAll,
  beforeEach,
  describe,
  expect,
  it,
  onTestFinished,
} from 'vitest'
import { transportFor } from '../../../../src/engines/redis/clients/detect.ts'
import { systemClock } from '../../../../src/system/clock.ts'
import { type RunningCluster, startCluster } from '../../../support/servers/cluster.ts'
import { describeTwoServers } from '../../../support/servers/servers-under-test.ts'
import { inStallWindow } from '../../../support/timing.ts'
import { until } from '../../../support/until.ts'
import {
  type ClientKind,
  clientKinds,
  type Observed,
  OverlapChecker,
  openCluster,
} from './support.ts'

const NAMES = [
  'plain',
  'a{b}c',
  '{}',
  '{',
  '}',
  '}{',
  '{}x{y}',
  'é{ü}',
  'a b\n{c',
  '\0{\0}',
  `}${'x'.repeat(1000)}{`,
]

describeTwoServers('a Cluster', (name) => {
  let cluster: RunningCluster
  let opened: Observed[]
  beforeAll(async () => {
    cluster = await startCluster({
      server: name,
      replicas: 1,
      // By default the death of one primary stops all shards until its replica has taken over.
      args: ['--cluster-require-full-coverage', 'no'],
    })
  })
  afterAll(() => cluster.stop())
  beforeEach(() => {
    opened = []
  })
  afterEach(async () => {
    for (const each of opened.splice(0)) await each.close()
  })

  async function holdfast(
    clientKind: ClientKind,
    options: Parameters<typeof openCluster>[2] = {},
    on = cluster,
  ) {
    const one = await openCluster(clientKind, on, options)
    opened.push(one)
    return one
  }
  /** A name whose lock is served by this node, or by another one than that. */
  async function nameAt(port: number, here = true, on = cluster): Promise<string> {
    for (let at = 0; ; at += 1) {
      const owner = await on.primaryOf(`holdfast:job${at}`)
      if ((owner.server.port === port) === here) return `job${at}`
    }
  }

  /** Whether the lock's node can notify every waiter in its queue. */
  async function reached(lock: string): Promise<boolean> {
    const owner = await cluster.primaryOf(`holdfast:${lock}`)
    const records = await owner.server.call('hvals', `{holdfast:${lock}}~places`)
    const channels = (records as string[]).map((record) => record.split(' ')[6] ?? '')
    const subscribers = await owner.server.call('pubsub', 'shardnumsub', ...channels)
    return (
      channels.length > 0 &&
      (subscribers as unknown[]).every((each, at) => at % 2 === 0 || each === 1)
    )
  }

  /** Each makes a lock's slot reject commands, and returns a function that undoes it. */
  const refusals = [
    [
      'TRYAGAIN',
      async (key: string) => {
        const source = await cluster.primaryOf(key)
        const target = (await cluster.primaries()).find(({ id }) => id !== source.id)
        if (!target) throw new Error('there is no other primary')
        const move = await cluster.migrate(await cluster.slotOf(key), target)
        // Split the keys of the lock between the two nodes.
        const { host, port } = target.server
        await source.server.call('migrate', host, port, key, 0, 5000)
        return async () => {
          await move.moveKeys()
          await move.finish()
        }
      },
    ],
    [
      'CLUSTERDOWN',
      async (key: string) => {
        const [{ server }, slot] = [await cluster.primaryOf(key), await cluster.slotOf(key)]
        await server.call('cluster', 'delslots', slot)
        return async () => await server.call('cluster', 'addslots', slot)
      },
    ],
  ] as const

  it('natMap translates the addresses that nodes announce', async () => {
    const seen: string[] = []
    const natMap = (announced: string) => {
      seen.push(announced)
      return { host: 'localhost', port: Number(announced.split(':').at(-1)) }
    }
    const client = new Cluster([...cluster.addresses], { lazyConnect: true, natMap })
    const transport = transportFor(client, { clock: systemClock, connectTimeoutMs: 5000 })
    onTestFinished(() => transport.close())
    expect(await transport.command('set', ['a', 'x'], { timeoutMs: 5000, key: 'a' })).toBe('OK')
    expect(transport.serverOf('a')).toMatch(/^localhost:/)
    expect(seen.length).toBeGreaterThan(0)
  })

  describe.each(clientKinds)('through %s', (clientKind) => {
    it('keeps all keys of a lock in one slot, whatever its name', async () => {
      const [a, b] = [await holdfast(clientKind), await holdfast(clientKind)]
      for (const lock of NAMES) {
        const lease = await a.holdfast.mutex(lock).acquire()
        const next = b.holdfast.mutex(lock).acquire()
        await until(async () => (await a.holdfast.inspect(lock))?.waiting === 1, {
          what: `a waiter of ${JSON.stringify(lock)}`,
        })
        await lease.renew()
        expect(await lease.release()).toBe(true)
        const second = await next
        expect(second.fence).toBeGreaterThan(lease.fence)
        expect(await second.release()).toBe(true)
      }
    })

    it('renews locks in many slots concurrently', async () => {
      await inStallWindow(400, async (scale) => {
        const { holdfast: one, events } = await holdfast(clientKind, { ttlMs: 1000 * scale })
        const leases = await Promise.all(
          Array.from({ length: 50 }, (_, at) => one.mutex(`many ${scale}.${at}`).acquire()),
        )
        const end = performance.now() + 1500 * scale
        await until(() => performance.now() > end, {
          what: 'more than one TTL',
          timeoutMs: 20_000,
        })
        expect(leases.map(({ held }) => held)).not.toContain(false)
        expect(events.filter((each) => each.startsWith('lost'))).toEqual([])
      })
    })

    it('keeps the holder and waiters of a lock whose slot migrates', async () => {
      const { holdfast: one, events } = await holdfast(clientKind, { ttlMs: 5000 })
      const other = await holdfast(clientKind, { ttlMs: 5000 })
      const lease = await one.mutex('moving').acquire()
      const waits = [1, 2].map(() => other.holdfast.mutex('moving').acquire())
      await until(async () => (await one.inspect('moving'))?.waiting === 2, { what: 'the waiters' })
      const source = await cluster.primaryOf('holdfast:moving')
      const target = (await cluster.primaries()).find(({ id }) => id !== source.id)
      if (!target) throw new Error('there is no other primary')
      const move = await cluster.migrate(await cluster.slotOf('holdfast:moving'), target)
      // While a slot migrates, neither node runs a script on keys that do not exist yet.
      const beside = one.mutex('{holdfast:moving}beside').acquire({ timeoutMs: 10_000 })
      await lease.renew().catch(() => {})
      await move.moveKeys()
      await lease.renew().catch(() => {})
      await move.finish()
      await until(async () => await lease.renew().then(() => true), {
        what: 'a renewal at the new owner',
      })
      expect(lease.held).toBe(true)
      expect(await lease.release()).toBe(true)
      for (const wait of waits) expect(await (await wait).release()).toBe(true)
      expect((await beside).held).toBe(true)
      const all = [...events, ...other.events]
      expect(all.filter((each) => /^(lost|error)|CROSSSLOT|\b(ASK|MOVED) \d/.test(each))).toEqual(
        [],
      )
    })

    it.each(['the slot', 'the slot of the channel'])(
      'keeps the queue order after %s of a lock has migrated',
      async (moved) => {
        const ends = [
          await holdfast(clientKind),
          await holdfast(clientKind),
          await holdfast(clientKind),
        ] as const
        const [holder, waiter, newcomer] = ends.map((end) => end.holdfast) as [
          Holdfast,
          Holdfast,
          Holdfast,
        ]
        const { port } = (await cluster.primaryOf('holdfast:first')).server
        // The first lock that a process waits for at a node gives its slot to the channel.
        const [first, second] = ['first', await nameAt(port)]
        const leases = [await holder.mutex(first).acquire(), await holder.mutex(second).acquire()]
        const order: string[] = []
        const waits = [first, second].map((lock) => waiter.mutex(lock).run(() => order.push(lock)))
        await until(() => ends[1].events.length === 2, { what: 'two waiters' })
        const [migrated, affected] = moved === 'the slot' ? [second, second] : [first, second]
        const target = (await cluster.primaries()).find(({ server }) => server.port !== port)
        if (!target) throw new Error('there is no other primary')
        const move = await cluster.migrate(await cluster.slotOf(`holdfast:${migrated}`), target)
        await move.moveKeys()
        await move.finish()
        await until(
          async () => {
            // Let the waiter learn of the migration if it has not already.
            await waiter.inspect(migrated)
            return await reached(affected)
          },
          { what: 'a channel at the node of the lock', timeoutMs: 15_000 },
        )
        waits.push(newcomer.mutex(affected).run(() => order.push('newcomer')))
        await until(() => ends[2].events.length === 1, { what: 'another waiter' })
        await Promise.all(leases.map((lease) => lease.release()))
        await Promise.all(waits)
        expect(order.indexOf('newcomer')).toBeGreaterThan(order.indexOf(affected))
      },
    )

    it.each(refusals)(
      'keeps a lease whose slot replies %s, and does not report contention',
      async (word, begin) => {
        const a = await holdfast(clientKind, { ttlMs: 30_000, requestTimeoutMs: 300 })
        const b = await holdfast(clientKind, { ttlMs: 30_000, requestTimeoutMs: 300 })
        const lock = `refused ${word} ${clientKind}`
        const lease = await a.holdfast.mutex(lock).acquire()
        const next = b.holdfast.mutex(lock).acquire()
        next.catch(() => {})
        await until(() => b.events.length > 0, { what: 'the next to wait' })
        const end = await begin(`holdfast:${lock}`)
        // After the first reply, the error may come from the slot map instead.
        const message = expect.stringMatching(`${word}|no Cluster node serves the key's slot`)
        const refused = { code: 'HOLDFAST_ENGINE_FAILED', message }
        await expect(lease.renew()).rejects.toMatchObject(refused)
        await expect(b.holdfast.mutex(lock).tryAcquire()).rejects.toMatchObject(refused)
        // Its first slot map is from the outage, and it has no waiter that would refresh the map.
        const late = await holdfast(clientKind, { requestTimeoutMs: 300 })
        const lateAttempt = () => late.holdfast.mutex(lock).tryAcquire()
        await expect(lateAttempt()).rejects.toMatchObject({ code: refused.code })
        expect(lease.held).toBe(true)
        await end()
        await until(async () => (await lateAttempt()) === null, { what: 'a reply' })
        await until(async () => await lease.renew().then(() => true), { what: 'a renewal' })
        expect(await lease.release()).toBe(true)
        expect((await next).fence).toBeGreaterThan(lease.fence)
        expect([...a.events, ...b.events].filter((each) => /^(lost|error)/.test(each))).toEqual([])
      },
    )

    it('preserves mutual exclusion while the slot migrates', async () => {
      const checker = new OverlapChecker()
      const stop = new AbortController()
      const competitors: Promise<void>[] = []
      for (let at = 0; at < 3; at += 1) {
        const { holdfast: one } = await holdfast(clientKind, { ttlMs: 2000 })
        competitors.push(checker.compete(one, 'raced', stop.signal))
      }
      const slot = await cluster.slotOf('holdfast:raced')
      try {
        for (let round = 0; round < 2; round += 1) {
          const before = checker.fences.length
          await until(() => checker.fences.length > before + 5, { what: 'some turns' })
          const source = await cluster.primaryOf('holdfast:raced')
          const target = (await cluster.primaries()).find(({ id }) => id !== source.id)
          if (!target) throw new Error('there is no other primary')
          const move = await cluster.migrate(slot, target)
          await move.moveKeys()
          await move.finish()
        }
        const before = checker.fences.length
        await until(() => checker.fences.length > before + 5, { what: 'turns after the moves' })
      } finally {
        stop.abort()
        await Promise.all(competitors)
      }
      expect([checker.overlaps, checker.regressions]).toEqual([0, 0])
      expect(checker.failures.except('HOLDFAST_ACQUIRE_TIMEOUT', 'HOLDFAST_ENGINE_FAILED')).toEqual(
        {},
      )
    })

    it('waits for the replicas of the new owner after a slot has migrated', async () => {
      const { holdfast: one } = await holdfast(clientKind, {
        ttlMs: 20_000,
        replicas: { min: 1, timeoutMs: 900 },
      })
      const lease = await one.mutex('followed').acquire()
      const source = await cluster.primaryOf('holdfast:followed')
      const target = (await cluster.primaries()).find(({ id }) => id !== source.id)
      if (!target) throw new Error('there is no other primary')
      const move = await cluster.migrate(await cluster.slotOf('holdfast:followed'), target)
      await move.moveKeys()
      await move.finish()
      const silent = await cluster.replicasOf(target)
      for (const { server } of silent) server.pause()
      try {
        // The old owner's replica still responds, but does not receive this write.
        await expect(lease.renew()).rejects.toMatchObject({ code: 'HOLDFAST_TOO_FEW_REPLICAS' })
      } finally {
        for (const { server } of silent) server.resume()
      }
      await until(async () => await lease.renew().then(() => true), { what: 'the new replica' })
      expect(lease.held).toBe(true)
    })

    it('keeps a replicated lease when its primary dies, without affecting other shards', async () => {
      // The other tests migrate slots and pause replicas, which can affect an election.
      const own = await startCluster({
        server: name,
        replicas: 1,
        // By default the death of one primary stops all shards until its replica has taken over.
        args: ['--cluster-require-full-coverage', 'no'],
      })
      onTestFinished(() => own.stop())
      // A failed vote is held again, so the lease must outlive the longest wait for a promotion.
      const ttlMs = 180_000
      const a = await holdfast(clientKind, { ttlMs, replicas: { min: 1, timeoutMs: 900 } }, own)
      const b = await holdfast(clientKind, { ttlMs }, own)
      const [dying] = await own.primaries()
      if (!dying) throw new Error('there is no primary')
      const affected = await nameAt(dying.server.port, true, own)
      const apart = await nameAt(dying.server.port, false, own)
      const lease = await a.holdfast.mutex(affected).acquire()
      const other = await b.holdfast.mutex(apart).acquire()
      await dying.server.kill()
      await other.renew()
      await own.promoted(dying.server)
      // The new primary has no replica to confirm the renewal. A timeout reports the last error.
      const isUnconfirmed = async () => {
        const error = await lease.renew().then(
          () => expect.unreachable('a renewal succeeded without a replica'),
          (error: Error) => error,
        )
        expect(lease.held, String(error)).toBe(true)
        if (error.name !== 'ReplicaError') throw error
        return true
      }
      await until(isUnconfirmed, { what: 'a reply from the new primary' })
      const key = `holdfast:${affected}`
      expect(await own.call(key, 'get', key)).toBe(lease.identity)
      expect(lease.held).toBe(true)
      expect(b.events.filter((each) => /^(lost|jeopardy|error)/.test(each))).toEqual([])
      expect(await lease.release()).toBe(true)
    })
  })
})

// @module-tag redis

import { connect, createHoldfast, type Holdfast, type Lease, ReplicaError } from 'holdfast'
import { type RedisOptions, redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { afterAll, afterEach, beforeAll, beforeEach, expect, it } from 'vitest'
import { GlideClient } from '../../../support/clients/glide.ts'
import {
  clients,
  loadScripts,
  mustAcquire,
  type Opened,
  open,
  script,
  timesRun,
} from '../../../support/clients/holdfasts.ts'
import { connect as connectRaw } from '../../../support/clients/raw-redis.ts'
import { startProxy } from '../../../support/network/proxy.ts'
import { type RunningServer, startReplica, startServer } from '../../../support/servers/servers.ts'
import { describeOnce, describeServers } from '../../../support/servers/servers-under-test.ts'
import { watch } from '../../../support/simulation/rig.ts'
import { withStallWindows } from '../../../support/timing.ts'
import { until } from '../../../support/until.ts'

const TOO_FEW = { code: 'HOLDFAST_TOO_FEW_REPLICAS', name: 'ReplicaError' }

/** For tests in which the replica always confirms, however slowly. */
const LONG_TIMEOUTS = { replicas: { min: 1, timeoutMs: 9000 }, commandTimeoutMs: 10_000 }

/** Acquires the lock once the replica confirms within a short timeout. */
const takeConfirmed = (holdfast: Holdfast): Promise<Lease> =>
  until(() => mustAcquire(holdfast, 'job'), { what: 'the replica to confirm the grant' })

/** Waits until a replica confirms writes: it may have slept, or have just been linked. */
async function confirms(primary: RunningServer): Promise<void> {
  const raw = await connectRaw(primary.port)
  try {
    await until(
      async () => {
        await raw.call('set', 'probe', 1, 'px', 1)
        return Number(await raw.call('wait', 1, 100)) === 1
      },
      { what: 'the replica to confirm' },
    )
  } finally {
    raw.close()
  }
}

describeServers('required replicas', (name) => {
  let primary: RunningServer
  let replica: RunningServer
  let opened: Opened[]
  beforeAll(async () => {
    primary = await startServer({ server: name })
    replica = await startReplica(primary)
    await loadScripts(primary)
  })
  afterAll(async () => {
    await replica.stop()
    await primary.stop()
  })
  beforeEach(async () => {
    opened = []
    await primary.call('flushall')
    await confirms(primary)
    await primary.call('config', 'resetstat')
  })
  afterEach(async () => {
    replica.resume()
    for (const each of opened.splice(0)) await each[Symbol.asyncDispose]()
  })

  async function holdfast(
    options: Parameters<typeof open>[2] = {},
    clientKind: (typeof clients)[number] = 'ioredis',
    port = primary.port,
  ): Promise<Opened> {
    const one = await open(clientKind, { port }, { replicas: { min: 1 }, ...options })
    opened.push(one)
    return one
  }
  const exists = async () => await primary.call('exists', 'holdfast:job')

  it.each(clients)('confirm each grant and renewal, through %s', async (clientKind) => {
    const { holdfast: one } = await holdfast(LONG_TIMEOUTS, clientKind)
    const lease = await mustAcquire(one, 'job')
    expect(await replica.call('get', 'holdfast:job')).toBe(lease.identity)
    expect(await timesRun(primary, 'wait')).toBe(1)
    await lease.renew()
    expect(await timesRun(primary, 'wait')).toBe(2)
    expect(await lease.release()).toBe(true)
    // A release needs no confirmation.
    expect(await timesRun(primary, 'wait')).toBe(2)
  })

  it.each(clients)(
    'fail the acquire and free the lock if too few confirm, through %s',
    async (clientKind) => {
      const { holdfast: one } = await holdfast({}, clientKind)
      replica.pause()
      const error = await one
        .mutex('job')
        .acquire()
        .catch((thrown: unknown) => thrown)
      expect(error).toBeInstanceOf(ReplicaError)
      expect(error).toMatchObject({
        ...TOO_FEW,
        lock: 'job',
        outcome: 'none',
        min: 1,
        confirmed: 0,
      })
      expect(String(error)).toContain('0 of 1 replicas confirmed it within 200 ms')
      expect(await exists()).toBe(0)
      await expect(one.mutex('job').tryAcquire()).rejects.toMatchObject(TOO_FEW)
      expect(await exists()).toBe(0)
      replica.resume()
      await until(async () => await one.mutex('job').tryAcquire(), {
        what: 'the replica to confirm',
      })
    },
  )

  it('let a waiter poll again immediately if a notification overtakes its poll reply', async () => {
    await using proxy = await startProxy({ targetPort: primary.port })
    const [{ holdfast: one }, { holdfast: two }] = [
      await holdfast(LONG_TIMEOUTS),
      await holdfast(LONG_TIMEOUTS, 'ioredis', proxy.port),
    ]
    const lease = await mustAcquire(one, 'job')
    let polls = 0
    const renews = script('renew')
    // The waiter polls again once it is subscribed. Hold back the reply to that poll.
    proxy.blackHole('replies', (request) => renews(request) && (polls += 1) === 1)
    const next = watch(two.mutex('job').acquire())
    await until(() => polls === 1, { what: 'the second request' })
    await until(async () => (await timesRun(primary, 'wait')) === 3, { what: 'its reply' })
    await lease.release()
    await until(() => proxy.counters.messages > 0, { what: 'the notification' })
    proxy.heal({ stuck: 'deliver' })
    // The next poll that keeps the queue entry alive is more than three seconds away.
    await until(() => next.settled, { what: 'a poll', timeoutMs: 2500 })
    expect(next.value?.held).toBe(true)
  })

  it('confirm the actual write through GLIDE, even if it reconnects silently', async () => {
    const addresses = [{ host: primary.host, port: primary.port }]
    const client = await GlideClient.createClient({ addresses })
    const replicas = { min: 1, timeoutMs: 20 }
    const one = createHoldfast({ engine: redis(client, { replicas }), requestTimeoutMs: 300 })
    try {
      const lease = await takeConfirmed(one)
      expect(await replica.call('get', 'holdfast:job')).toBe(lease.identity)
      expect(await lease.release()).toBe(true)
      // A connection that wrote nothing gets every replica confirmed at once, paused or not.
      replica.pause()
      for (let round = 0; round < 3; round += 1) {
        const taken = one.mutex('job').tryAcquire()
        const killed = primary.call('client', 'kill', 'type', 'normal', 'skipme', 'yes')
        await expect(taken).rejects.toMatchObject({ code: expect.stringMatching(/TOO_FEW|FAILED/) })
        await killed
      }
    } finally {
      await one.close()
      client.close()
    }
  })

  it('use a connection whose loss resets the estimate of the server time', async () => {
    const client = new Redis(primary.port, { lazyConnect: true })
    const engine = redis(client, LONG_TIMEOUTS)
    const one = createHoldfast({ engine })
    await mustAcquire(one, 'job')
    expect(engine.fenceMicros?.()).toBeGreaterThan(0)
    const all = await primary.cli('client', 'list')
    // Includes any connections left from other tests.
    const ids = [...all.matchAll(/^id=(\d+) .*cmd=wait\b/gm)].map(([, id = '']) => id)
    expect(ids).not.toEqual([])
    for (const id of ids) await primary.call('client', 'kill', 'id', id)
    await until(() => engine.fenceMicros?.() === undefined, { what: 'the time to be forgotten' })
    await one.close()
  })

  it('are counted: one of two is too few', async () => {
    const { holdfast: one } = await holdfast({
      replicas: { min: 2, timeoutMs: 900 },
      commandTimeoutMs: 10_000,
    })
    const two = { ...TOO_FEW, min: 2, confirmed: 1, timeoutMs: 900 }
    await expect(one.mutex('job').acquire()).rejects.toMatchObject(two)
    expect(await exists()).toBe(0)
  })

  it('that stop responding put a lease in jeopardy until they recover', async () => {
    const { holdfast: one, events } = await holdfast({ ttlMs: 3000 })
    const errors: unknown[] = []
    one.on('jeopardy', ({ error }) => errors.push(error))
    const lease = await takeConfirmed(one)
    replica.pause()
    await until(() => lease.state === 'jeopardy', { what: 'a renewal to fail' })
    expect(lease.held).toBe(true)
    expect(errors[0]).toMatchObject({ ...TOO_FEW, lock: 'job', operation: 'renew' })
    await expect(lease.renew()).rejects.toMatchObject(TOO_FEW)
    replica.resume()
    await until(() => lease.state === 'held', { what: 'the lease to be secured' })
    expect(events.filter((each) => each.startsWith('lost'))).toEqual([])
  })

  it('that stay unresponsive let a lease expire at its deadline', async () => {
    await withStallWindows(async ({ scale, openWindow }) => {
      replica.resume()
      await primary.call('flushall')
      const { holdfast: one } = await holdfast({ ttlMs: 1000 * scale })
      const beforeExpiry = openWindow(300 * scale)
      const lease = await takeConfirmed(one)
      replica.pause()
      await until(() => lease.signal.aborted, { what: 'the loss' })
      await beforeExpiry(() => {
        expect(lease.signal.reason).toMatchObject({ reason: 'expired', cause: TOO_FEW })
      })
      // The key remains on the primary, so no other caller is granted before it expires.
      expect(lease.held).toBe(false)
    })
  })

  it('also confirm a grant made by a handoff', async () => {
    const { holdfast: a } = await holdfast({
      replicas: { min: 1, timeoutMs: 900 },
      commandTimeoutMs: 10_000,
    })
    const { holdfast: b, events } = await holdfast(LONG_TIMEOUTS)
    const lease = await mustAcquire(a, 'job')
    const next = b.mutex('job').acquire()
    await until(() => events.includes('waiting: job'), { what: 'the wait' })
    await lease.release()
    const second = await next
    expect(second.fence).toBeGreaterThan(lease.fence)
    expect(await replica.call('get', 'holdfast:job')).toBe(second.identity)

    const third = watch(a.mutex('job').acquire())
    await until(async () => (await a.inspect('job'))?.waiting === 1, { what: 'the third to wait' })
    replica.pause()
    await second.release()
    await until(() => third.settled, { what: 'the third to be refused' })
    expect(third.error).toMatchObject({ ...TOO_FEW, lock: 'job', confirmed: 0 })
    await until(async () => (await exists()) === 0, { what: 'the lock to be released' })
  })

  it('do not delay calls that need no confirmation', async () => {
    const { holdfast: one } = await holdfast({
      replicas: { min: 1, timeoutMs: 1500 },
      commandTimeoutMs: 10_000,
    })
    const other = await mustAcquire(one, 'other')
    replica.pause()
    const acquiring = watch(one.mutex('job').acquire())
    await until(async () => (await exists()) === 1, { what: 'the write' })
    expect(await other.release()).toBe(true)
    expect(await one.inspect('other')).toBeNull()
    expect(acquiring.settled).toBe(false)
    await until(() => acquiring.settled, { what: 'the refusal' })
    expect(acquiring.error).toMatchObject(TOO_FEW)
  })

  it('confirm concurrent calls with a shared WAIT', async () => {
    const { holdfast: one } = await holdfast(LONG_TIMEOUTS)
    await mustAcquire(one, 'first')
    const before = await timesRun(primary, 'wait')
    await Promise.all(Array.from({ length: 100 }, (_, at) => mustAcquire(one, `lock ${at}`)))
    expect((await timesRun(primary, 'wait')) - before).toBeLessThanOrEqual(2)
  })

  it('confirm all calls made during one WAIT with a single further WAIT', async () => {
    const { holdfast: one } = await holdfast({
      replicas: { min: 1, timeoutMs: 1000 },
      commandTimeoutMs: 10_000,
    })
    replica.pause()
    const acquiring = [watch(one.mutex('job').acquire())]
    await until(async () => (await exists()) === 1, { what: 'the write' })
    for (const lock of ['second', 'third', 'fourth']) {
      acquiring.push(watch(one.mutex(lock).acquire()))
      await new Promise((resolve) => setImmediate(resolve))
    }
    await until(() => acquiring.every(({ settled }) => settled), { what: 'all refusals' })
    for (const { error } of acquiring) expect(error).toMatchObject(TOO_FEW)
    expect(await timesRun(primary, 'wait')).toBe(2)
  })

  it('cause an error that names WAIT if the ACL denies it', async () => {
    await primary.call('acl', 'setuser', 'poor', 'on', '>pw', '~*', '&*', '+@all', '-wait')
    const url = primary.url.replace('redis://', 'redis://poor:pw@')
    await using one = await connect(url, { replicas: { min: 1 }, requestTimeoutMs: 300 })
    const error = one.mutex('job').tryAcquire()
    await expect(error).rejects.toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED' })
    await expect(error).rejects.toThrow(/wait/)
    await until(async () => (await exists()) === 0, { what: 'the lock to be released' })
  })
})

describeOnce('the replicas option', () => {
  const made: Redis[] = []
  afterAll(() => {
    for (const client of made) client.disconnect()
  })
  const make = (options: unknown): Holdfast => {
    const client = new Redis({ lazyConnect: true })
    made.push(client)
    return createHoldfast({ engine: redis(client, options as RedisOptions) })
  }

  it.each([
    [{ replicas: { min: 0 } }, /replicas\.min must be .*got 0/],
    [{ replicas: { min: 1.5 } }, /replicas\.min/],
    [{ replicas: { min: '1' } }, /replicas\.min/],
    [{ replicas: {} }, /replicas\.min/],
    [{ replicas: 1 }, /replicas must be/],
    [{ replicas: { min: 1, timeoutMs: 0 } }, /replicas\.timeoutMs/],
    [{ replicas: { min: 1, timeoutMs: 1000 } }, /replicas\.timeoutMs must be .*999.*got 1000/],
    [{ replicas: { min: 1, timeoutMs: 50 }, commandTimeoutMs: 50 }, /replicas\.timeoutMs/],
  ])('is validated: %o', (options, message) => {
    expect(() => make(options)).toThrow(message)
  })
})

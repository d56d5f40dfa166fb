// @module-tag redis
import { connect, type Holdfast, type Lease } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { type Pair, startPair } from '../../support/servers/roles.ts'
import { startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { endFirstPause, promote, TIMEOUTS } from './recovery/support.ts'

const TTL_MS = 2000
const WAITS = { afterFailover: 'wait', ...TIMEOUTS, ttlMs: TTL_MS } as const

/** Two instances that have already used the server. */
async function connectTwo(url: string): Promise<[Holdfast, Holdfast]> {
  await endFirstPause(url)
  const [one, other] = [await connect(url, WAITS), await connect(url, WAITS)]
  for (const each of [one, other]) await (await each.mutex('known').acquire()).release()
  return [one, other]
}

/** The replica takes over without what was written since it was stopped. */
async function failOver(pair: Pair): Promise<void> {
  const { primary, replica } = pair
  await primary.kill()
  replica.resume()
  await replica.call('replicaof', 'no', 'one')
  pair.routeTo(replica)
  pair.front.dropConnections()
}

const locks: Readonly<
  Record<string, (holdfast: Holdfast) => Pick<Lock, 'acquire' | 'tryAcquire'>>
> = {
  mutex: (holdfast) => holdfast.mutex('a'),
  semaphore: (holdfast) => holdfast.semaphore('b', { capacity: 1 }),
  'write lock': (holdfast) => holdfast.readWriteLock('c').write,
}
type Lock = ReturnType<Holdfast['mutex']>

describe('a server that lost the newest leases', () => {
  it('restores them to their holders, and grants the locks to no other caller', async () => {
    await using pair = await startPair()
    const [one, other] = await connectTwo(pair.url)
    await using _one = one
    await using _other = other
    pair.replica.pause()
    const leases = new Map<string, Lease>()
    for (const [kind, lock] of Object.entries(locks))
      leases.set(kind, await lock(one).acquire({ ttlMs: 8000 }))
    await failOver(pair)
    const next = Object.values(locks).map(async (lock) => {
      expect(await lock(other).tryAcquire()).toBe(null)
      return await lock(other).acquire({ timeoutMs: 30_000 })
    })
    // A holder that got its lease back keeps it for longer than the pause lasts.
    const renewed = async (): Promise<boolean> => {
      for (const lease of leases.values()) await lease.renew()
      return (await one.recovery()) === null
    }
    await until(renewed, { what: 'the pause to end', timeoutMs: 20_000, everyMs: 300 })
    expect(await Promise.race([...next, Promise.resolve('all wait')])).toBe('all wait')
    for (const lease of leases.values()) expect(await lease.release()).toBe(true)
    const fences = await Promise.all(next.map(async (lease) => (await lease).fence))
    for (const [at, { fence }] of [...leases.values()].entries()) {
      expect(fences[at]).toBeGreaterThan(fence)
    }
  })

  it('grants the lock of a dead holder only after its lease has expired', async () => {
    await using pair = await startPair()
    const [one, other] = await connectTwo(pair.url)
    await using _one = one
    await using _other = other
    pair.replica.pause()
    const lease = await one.mutex('a').acquire({ renew: false })
    await failOver(pair)
    const next = await other.mutex('a').acquire({ timeoutMs: 30_000, ttlMs: 10_000 })
    expect([lease.held, next.held]).toEqual([false, true])
  })

  it('is detected after an empty restart by processes that were connected before', async () => {
    await using server = await startServer()
    const [one, other] = await connectTwo(server.url)
    await using _one = one
    await using _other = other
    const lease = await one.mutex('a').acquire({ ttlMs: 20_000 })
    await server.kill()
    await server.start()
    await until(async () => (await other.mutex('a').tryAcquire()) === null, {
      what: 'the server to be back',
      timeoutMs: 20_000,
    })
    await until(() => lease.renew().then(() => true), { what: 'a renewal' })
    expect([lease.held, await other.mutex('a').tryAcquire()]).toEqual([true, null])
  })

  it('does not pause after a planned switchover', async () => {
    await using pair = await startPair()
    await endFirstPause(pair.url)
    const longTtl = { ...WAITS, ttlMs: 60_000 }
    await using one = await connect(pair.url, longTtl)
    await using other = await connect(pair.url, longTtl)
    const lease = await one.mutex('a').acquire({ timeoutMs: 30_000 })
    await pair.switchRoles({ by: 'FAILOVER' })
    await (await other.mutex('b').acquire({ timeoutMs: 30_000 })).release()
    await lease.release()
    await (await other.mutex('a').acquire({ timeoutMs: 30_000 })).release()
  })

  it('restores a long lease before a caller with a short TTL can acquire the lock', async () => {
    await using server = await startServer()
    const [one, other] = await connectTwo(server.url)
    await using _one = one
    await using _other = other
    const lease = await one.mutex('a').acquire({ ttlMs: 60_000, renew: false })
    await server.kill()
    await server.start()
    await other.mutex('b').acquire({ timeoutMs: 30_000 })
    expect([await other.mutex('a').tryAcquire(), lease.held]).toEqual([null, true])
  })

  const moments = ['while it is away', 'once it is back']
  it.each(moments)('ends a lease that is released %s', async (when) => {
    await using server = await startServer()
    const [one, other] = await connectTwo(server.url)
    await using _one = one
    await using _other = other
    const leases: Lease[] = []
    for (const lock of Object.values(locks)) leases.push(await lock(one).acquire({ ttlMs: 20_000 }))
    await server.kill()
    if (when === moments[1]) await server.start()
    const released = Promise.all(leases.map((lease) => lease.release()))
    if (when === moments[0]) await server.start()
    expect(await released).toEqual([true, true, true])
  })

  it('does not restore a force-released lease', async () => {
    await using server = await startServer()
    const [one, other] = await connectTwo(server.url)
    await using _one = one
    await using _other = other
    const lease = await one.mutex('a').acquire({ ttlMs: 20_000 })
    const done = await one.mutex('b').acquire({ ttlMs: 20_000 })
    await promote(server)
    await lease.renew()
    for (const name of ['a', 'b']) {
      expect((await other.forceRelease(name)).broken).toHaveLength(1)
    }
    expect(await done.release()).toBe(false)
    await expect(lease.renew()).rejects.toMatchObject({ code: 'HOLDFAST_LEASE_LOST' })
    expect((await other.inspect('a'))?.holders ?? []).toEqual([])
  })

  it('restores a lease that requires replicas once a replica is available', async () => {
    await using pair = await startPair()
    await endFirstPause(pair.url)
    const options = {
      ...WAITS,
      ttlMs: 60_000,
      requestTimeoutMs: 5000,
      replicas: { min: 1, timeoutMs: 900 },
    }
    await using one = await connect(pair.url, options)
    const lease = await until(() => one.mutex('a').acquire(), { what: 'a confirmed grant' })
    await pair.primary.call('del', 'holdfast:a')
    await failOver(pair)
    await expect(lease.renew()).rejects.toMatchObject({ code: 'HOLDFAST_TOO_FEW_REPLICAS' })
    await pair.restore()
    await until(() => lease.renew().then(() => true), { what: 'a renewal', timeoutMs: 10_000 })
    expect(lease.held).toBe(true)
  })

  it('is refused if the ACL hides the replication ID', async () => {
    await using server = await startServer()
    await server.call(
      'acl',
      'setuser',
      'few',
      'on',
      '>pw',
      'allkeys',
      'allchannels',
      '+@all',
      '-info',
    )
    const url = server.url.replace('://', '://few:pw@')
    await expect(connect(url, WAITS)).rejects.toThrow(/replication ID.*\+info/)
    expect(await server.call('dbsize')).toBe(0)
  })
})

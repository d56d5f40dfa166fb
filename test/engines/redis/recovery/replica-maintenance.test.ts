// @module-tag redis
import { describe, expect, it } from 'vitest'
import { timesRun } from '../../../support/clients/holdfasts.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { endFirstPause, granted, HOUR_MS, KINDS, protectedClient } from './support.ts'

const UNCONFIRMED = /0 of 1 replicas confirmed.*lease over 60 s, and for an extension/

function listed(primary: RunningServer, replica: RegExp) {
  const isListed = async () => replica.test(await primary.cli('info', 'replication'))
  return until(isListed, { what: `a replica with ${replica}`, timeoutMs: 30_000, everyMs: 100 })
}

describe.each(['loading', 'frozen'])('a %s replica', (state) => {
  it('stops only the calls that the recovery pause cannot cover', async () => {
    await using primary = await startServer()
    await using replica = await startServer()
    await endFirstPause(primary.url)
    await using holdfast = await protectedClient(primary.url, { commandTimeoutMs: 4000 })
    const job = await holdfast.mutex('job').acquire({ ttlMs: 30_000, minHoldMs: HOUR_MS })

    await primary.call('eval', "for i = 1, 2000 do redis.call('set', i, i) end", 0)
    await primary.call('config', 'set', 'repl-diskless-sync-delay', 0)
    if (state === 'loading') await replica.call('config', 'set', 'key-load-delay', 100_000)
    await replica.call('replicaof', primary.host, primary.port)
    await listed(primary, /state=online,offset=/)
    if (state === 'frozen') {
      await primary.call('set', 'acknowledged', 1)
      await listed(primary, /state=online,offset=[1-9]/)
      replica.pause()
      await listed(primary, /lag=([3-9]|\d\d)/)
    }

    await job.renew()
    for (const [kind, tryLock] of KINDS) {
      await (await granted(tryLock(holdfast, kind, { ttlMs: 60_000 }))).renew()
    }
    expect(await holdfast.mutex('page').ownedBy('ann').tryAcquire({ ttlMs: 60_000 })).not.toBeNull()

    // Waiting for the replica would poll about 20 times for each result.
    const before = await timesRun(primary, 'info')
    for (let key = 0; key < 10; key++) await holdfast.once(`${key}`, () => 1)
    expect((await timesRun(primary, 'info')) - before).toBeLessThan(200)

    const refusals = [{ ttlMs: 60_001 }, { minHoldMs: HOUR_MS }].map((options, at) =>
      expect(holdfast.mutex(`long ${at}`).acquire(options)).rejects.toThrow(UNCONFIRMED),
    )
    const extensions = KINDS.map(async ([kind, tryLock]) => {
      const lease = await granted(tryLock(holdfast, `extended ${kind}`, { ttlMs: 30_000 }))
      await lease.renew({ ttlMs: 30_000 })
      await expect(lease.renew({ ttlMs: 59_000 })).rejects.toThrow(UNCONFIRMED)
      expect(lease.remainingMs).toBeLessThan(30_000)
    })
    const owned = holdfast.mutex('draft', { ttlMs: 30_000 }).ownedBy('ann')
    const extendOwned = async () => {
      await owned.acquire()
      expect(await owned.extend()).not.toBeNull()
      await expect(owned.extend({ ttlMs: 60_000 })).rejects.toThrow(UNCONFIRMED)
    }
    await Promise.all([...refusals, ...extensions, extendOwned()])
    await replica.kill()
  })
})

it('protects a lease through the script cache, and refills that after a flush', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using holdfast = await protectedClient(server.url, { ttlMs: 30_000 })
  await server.call('script', 'flush')
  await holdfast.mutex('a').run(() => {})
  const before = await timesRun(server, 'eval')
  await holdfast.mutex('a').run(() => {})
  expect(await timesRun(server, 'eval')).toBe(before)
})

// @module-tag redis
import { connect, createHoldfast } from 'holdfast'
import { connectRedis, redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { describe, expect, it, vi } from 'vitest'
import { ClientEngine } from '../../../../src/compat/shared/client-engine.ts'
import * as keys from '../../../../src/engines/redis/keys.ts'
import { startCluster } from '../../../support/cluster.ts'
import { timesRun } from '../../../support/holdfasts.ts'
import { type RunningServer, startReplica, startServer } from '../../../support/servers.ts'
import { until } from '../../../support/until.ts'
import {
  endFirstPause,
  granted,
  HOUR_MS,
  KINDS,
  promote,
  protectedClient,
  TIMEOUTS,
} from './support.ts'

const RECORD = '{holdfast:}~history'

async function untilThreeSecondsUp(server: RunningServer): Promise<void> {
  const uptime = async () => Number(/uptime_in_seconds:(\d+)/.exec(await server.cli('info'))?.[1])
  await until(async () => (await uptime()) >= 3, { what: 'three seconds of uptime', everyMs: 100 })
}

describe('the recovery pause', () => {
  it.each(KINDS)('applies to the first %s requested after a promotion', async (_, tryLock) => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url, { ttlMs: 60_000 })
    await (await granted(tryLock(holdfast, 'a'))).release()
    await promote(server)
    expect(await tryLock(holdfast, 'a')).toBe(null)
  })

  it('stops a handoff, is reported, and ends on request', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url, { ttlMs: 60_000 })
    const lease = await holdfast.mutex('a').acquire()
    const next = holdfast.mutex('a').acquire()
    await until(async () => (await holdfast.inspect('a'))?.waiting, { what: 'a waiter' })
    await promote(server)
    await lease.release()
    const recovery = { scope: 'server' }
    expect(await holdfast.inspect('a')).toMatchObject({ holders: [], recovery })
    for (const lock of [holdfast.mutex('b'), holdfast.semaphore('c', { capacity: 2 })]) {
      await expect(lock.acquire({ timeoutMs: 0 })).rejects.toMatchObject({ recovery })
    }
    await using operator = await connect(server.url, TIMEOUTS)
    expect(await operator.recovery()).toMatchObject(recovery)
    expect([await operator.endRecovery(), await operator.endRecovery()]).toEqual([true, false])
    await next
  })

  it('is extended by neither long leases nor refused attempts', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url)
    await holdfast.mutex('a').acquire({ ttlMs: HOUR_MS })
    expect(await holdfast.mutex('a').tryAcquire({ ttlMs: 60_000 })).toBe(null)
    await promote(server)
    expect(await holdfast.mutex('a').tryAcquire({ ttlMs: 60_000 })).toBe(null)
    expect((await holdfast.recovery())?.remainingMs ?? 0).toBeLessThanOrEqual(10_000)
  })

  it.each([false, true])('counts from the restart (with a replica: %s)', async (hasReplica) => {
    await using server = await startServer()
    // With a replica, the snapshot restores a previous replication ID, as a promotion does.
    await using _replica = hasReplica ? await startReplica(server) : undefined
    await endFirstPause(server.url)
    {
      await using holdfast = await protectedClient(server.url)
      await holdfast.mutex('a').run(() => {}, { ttlMs: 60_000 })
    }
    await server.restart({ keepData: true })
    await untilThreeSecondsUp(server)
    await using holdfast = await protectedClient(server.url)
    expect((await holdfast.recovery())?.remainingMs).toBeLessThan(59_500)
  })

  it('does not count from the start of a replica that never reached its primary', async () => {
    await using server = await startServer()
    await untilThreeSecondsUp(server)
    const beforeMs = Date.now()
    await promote(server)
    await using _holdfast = await protectedClient(server.url)
    const endMs = Number(await server.call('hget', RECORD, 'until'))
    expect(endMs).toBeGreaterThanOrEqual(beforeMs + 10_000)
  })

  it('is reported and ended through the engine of the compatibility layers', async () => {
    await using server = await startServer()
    const engine = new ClientEngine(new Redis(server.url, { lazyConnect: true }), () => {})
    await using compat = createHoldfast({ engine, requestTimeoutMs: 30_000 })
    expect([await compat.recovery(), await compat.endRecovery()]).toEqual([null, false])
    await using holdfast = await protectedClient(server.url, { prefix: '', ttlMs: 60_000 })
    await holdfast.endRecovery()
    await holdfast.mutex('a').run(() => {})
    await promote(server)
    expect(await compat.recovery()).toMatchObject({ scope: 'server' })
    await compat.endRecovery()
    expect(await holdfast.recovery()).toBeNull()
  })

  it('covers a long TTL in the record of an earlier version', async () => {
    await using server = await startServer()
    const record = {
      history: 'a'.repeat(40),
      run: 'b'.repeat(40),
      until: 0,
      before: '',
      before_until: '',
      whole: '',
      life: HOUR_MS,
      life_before: 0,
      turn: Date.now() + HOUR_MS,
    }
    await server.call('hset', RECORD, ...Object.entries(record).flat())
    await using holdfast = await protectedClient(server.url)
    expect((await holdfast.recovery())?.remainingMs).toBeGreaterThan(HOUR_MS / 2)
  })

  it('costs a short lease no extra request once its span is on record', async () => {
    await using server = await startServer()
    await endFirstPause(server.url)
    await using holdfast = await protectedClient(server.url, { ttlMs: 60_000 })
    const scripts = async () =>
      (await timesRun(server, 'eval')) + (await timesRun(server, 'evalsha'))
    await holdfast.mutex('a').run(() => {})
    const before = await scripts()
    await holdfast.mutex('b').run(() => {})
    expect((await scripts()) - before).toBe(2)
  })

  it('derives the record key of each Cluster shard once', async () => {
    await using cluster = await startCluster({ nodeTimeoutMs: 30_000 })
    using derive = vi.spyOn(keys, 'recoveryKey')
    await using holdfast = await protectedClient(cluster.url.replace('redis:', 'redis+cluster:'))
    for (let poll = 0; poll < 3; poll++) await holdfast.recovery()
    expect(derive).toHaveBeenCalledTimes(3)
  })

  it('leaves a long lease intact when its slot migrates', async () => {
    await using cluster = await startCluster({ nodeTimeoutMs: 30_000 })
    await using holdfast = await protectedClient(cluster.url.replace('redis:', 'redis+cluster:'))
    await holdfast.endRecovery()
    const lease = await holdfast.mutex('a').acquire({ ttlMs: HOUR_MS })
    const source = await cluster.primaryOf('holdfast:a')
    const target = cluster.nodes.find((node) => node !== source) ?? source
    const migration = await cluster.migrate(await cluster.slotOf('holdfast:a'), target)
    await migration.moveKeys()
    await migration.finish()
    await lease.renew()
    expect(await holdfast.mutex('a').tryAcquire()).toBe(null)
    expect(await lease.release()).toBe(true)
  })

  it('is reported as unavailable through createHoldfast if scripts cannot call INFO', async () => {
    await using server = await startServer()
    await server.call('acl', 'setuser', 'default', '-info')
    using warning = vi.spyOn(process, 'emitWarning').mockReturnValue()
    const client = new Redis(server.url, { lazyConnect: true })
    const engine = redis(client, { afterFailover: 'wait', commandTimeoutMs: 10_000 })
    await using holdfast = createHoldfast({ engine, requestTimeoutMs: 30_000 })
    await holdfast.mutex('a').run(() => {})
    expect(String(warning.mock.calls.map(([text]) => text))).toContain('replication ID')
  })
})

it('finds nothing when a cooldown is force-released by token on a free mutex', async () => {
  await using server = await startServer()
  const engine = await connectRedis(server.url, { commandTimeoutMs: 10_000 })
  await using _closes = createHoldfast({ engine })
  const times = { ttlMs: 1000, waitTtlMs: 1000, grantTtlMs: 1000, minHoldMs: 0, lockDelayMs: 0 }
  const shape = { kind: 'mutex', capacity: 1 } as const
  const entry = { ...times, name: 'a', shape, permits: 1, identity: '', about: '', fence: 7 }
  expect(await engine.release(entry, { force: true })).toBe(false)
})

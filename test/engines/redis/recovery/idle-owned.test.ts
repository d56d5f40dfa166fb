// @module-tag redis
import type { Holdfast } from 'holdfast'
import { expect, it, vi } from 'vitest'
import { startCluster } from '../../../support/servers/cluster.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { cutReplication, endFirstPause, HOUR_MS, protectedClient } from './support.ts'

const DAY = { ttlMs: 24 * HOUR_MS }
const PATIENT = { timeoutMs: 120_000, everyMs: 200 }

const seats = (prefix: string, length: number) => Array.from({ length }, (_, n) => prefix + n)
const lock = (holdfast: Holdfast, name: string) =>
  holdfast.mutex(name, { ttlMs: HOUR_MS }).ownedBy('ann')

async function inBatches(names: string[], call: (name: string) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < names.length; at += 100)
    await Promise.all(names.slice(at, at + 100).map(call))
}

/** Waits until a check of the instance's owned locks has started and ended. */
async function nextCheck(holdfast: Holdfast): Promise<void> {
  using renew = vi.spyOn(holdfast.engine, 'renew')
  await until(() => renew.mock.settledResults.some(({ type }) => type === 'fulfilled'), {
    what: 'a check',
    ...PATIENT,
  })
}

/** Runs a command on the key of each lock. */
async function read(server: RunningServer, command: string, names: string[]): Promise<number[]> {
  const script =
    'local all = {} for i, key in ipairs(KEYS) do all[i] = redis.call(ARGV[1], key) end return all'
  const keys = names.map((name) => `holdfast:${name}`)
  return (await server.call('eval', script, keys.length, ...keys, command)) as number[]
}

async function untilHoursLeft(server: RunningServer, names: string[], hours: number) {
  const isRight = (ms: number) => Math.round(ms / HOUR_MS) === hours
  await until(async () => (await read(server, 'pttl', names)).every(isRight), {
    what: `${hours} h to be left`,
    ...PATIENT,
  })
}

/** A check follows every 2 s, so the limit is 50 writes a second. */
async function expectOnlyReads(server: RunningServer, holdfast: Holdfast, names: string[]) {
  const writes = async () =>
    Number(/changes_since_last_save:(\d+)/.exec(await server.cli('info', 'persistence'))?.[1])
  const expiries = await read(server, 'pexpiretime', names)
  const startedAt = performance.now()
  const before = await writes()
  await nextCheck(holdfast)
  const count = (await writes()) - before
  expect(count).toBeLessThanOrEqual(100 * Math.ceil((performance.now() - startedAt) / 2000))
  expect(await read(server, 'pexpiretime', names)).toEqual(expiries)
}

async function fenceKey(server: RunningServer, name: string): Promise<string> {
  const keys = (await server.call('keys', `*:${name}*fence*`)) as string[]
  expect(keys).toHaveLength(1)
  return keys[0] as string
}

async function survivesRestarts(count: number): Promise<void> {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using web = await protectedClient(server.url)
  await using other = await protectedClient(server.url)
  const [extended, released, idle] = [seats('e', 20), seats('r', 20), seats('i', count)]
  await inBatches(extended, (name) => lock(web, name).acquire())
  await server.call('save')
  await inBatches([...released, ...idle], (name) => lock(web, name).acquire())
  await inBatches(extended, (name) => lock(other, name).extend(DAY))
  await inBatches(released, (name) => lock(other, name).release())
  await other.close()
  await expectOnlyReads(server, web, [...extended, ...idle])

  const fromSnapshot = () => server.kill().then(() => server.start())
  for (const restart of [fromSnapshot, () => server.restart({ keepData: false })]) {
    await restart()
    await untilHoursLeft(server, extended, 24)
    await untilHoursLeft(server, idle, 1)
    await nextCheck(web)
    await expectOnlyReads(server, web, [...extended, ...idle])
    expect(await read(server, 'exists', released)).not.toContain(1)
  }
}

it('only reads idle locks, but restores them after a stale and an empty restart', () =>
  survivesRestarts(400))

it('does so for more locks than it restores at a time', { tags: ['full'] }, () =>
  survivesRestarts(3000),
)

it('restores the extensions that a promoted Cluster replica has missed', {
  tags: ['full'],
}, async () => {
  await using cluster = await startCluster({ primaries: 2, replicas: 1 })
  const url = cluster.url.replace('redis:', 'redis+cluster:')
  await using web = await protectedClient(url)
  await using other = await protectedClient(url)
  await web.endRecovery()
  const names = seats('{hall}', 400)
  await inBatches(names, (name) => lock(web, name).acquire())
  const primary = await cluster.primaryOf('{hall}')
  const replica = (await cluster.replicasOf(primary))[0]?.server as RunningServer
  await cutReplication(primary.server, replica)
  await inBatches(names, (name) => lock(other, name).extend(DAY))
  await other.close()
  await nextCheck(web)

  await primary.server.kill()
  await replica.call('cluster', 'failover', 'takeover')
  await untilHoursLeft(replica, names, 24)
  await nextCheck(web)
  await expectOnlyReads(replica, web, names)
})

it('repairs keys that were persisted, shortened or deleted', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using web = await protectedClient(server.url)
  await using rival = await protectedClient(server.url)
  const names = ['persisted', 'contested', 'both', 'record', 'shortened', 'evicted']
  await inBatches(names, (name) => lock(web, name).acquire())
  const persistedFences = [await fenceKey(server, 'both'), await fenceKey(server, 'record')]
  for (const key of ['holdfast:both', ...persistedFences]) await server.call('persist', key)
  await server.call('pexpire', 'holdfast:shortened', HOUR_MS / 4)
  await server.call('del', await fenceKey(server, 'evicted'))
  for (const name of ['persisted', 'contested']) {
    // As if the lock had been idle for a minute.
    await server.call('pexpire', await fenceKey(server, name), DAY.ttlMs - 60_000)
    await server.call('persist', `holdfast:${name}`)
  }
  expect(await rival.mutex('contested').tryAcquire()).toBeNull()

  await untilHoursLeft(server, names, 1)
  for (const key of [...persistedFences, await fenceKey(server, 'evicted')])
    expect(await server.call('pttl', key)).toBeGreaterThan(HOUR_MS)
})

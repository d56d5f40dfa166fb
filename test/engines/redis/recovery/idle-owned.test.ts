// @module-tag redis
import type { Clock, Holdfast } from 'holdfast'
import { expect, it, vi } from 'vitest'
import { systemClock } from '../../../../src/system/clock.ts'
import { startCluster } from '../../../support/servers/cluster.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { cutReplication, endFirstPause, HOUR_MS, protectedClient } from './support.ts'

const DAY = { ttlMs: 24 * HOUR_MS }
const HEARTBEAT_MS = 2000
const PATIENT = { timeoutMs: 120_000, everyMs: 200 }

const seats = (prefix: string, length: number) => Array.from({ length }, (_, n) => prefix + n)
const lock = (holdfast: Holdfast, name: string) =>
  holdfast.mutex(name, { ttlMs: HOUR_MS }).ownedBy('ann')

async function inBatches(names: string[], call: (name: string) => Promise<unknown>): Promise<void> {
  for (let at = 0; at < names.length; at += 100)
    await Promise.all(names.slice(at, at + 100).map(call))
}

/** An instance whose heartbeat runs only on request, so that its checks never overlap. */
async function steppedClient(url: string) {
  const due = new Set<() => void>()
  const clock: Clock = {
    now: () => systemClock.now(),
    setTimer(action, delayMs, awaited) {
      if (delayMs !== HEARTBEAT_MS) return systemClock.setTimer(action, delayMs, awaited)
      due.add(action)
      return { cancel: () => due.delete(action) }
    },
  }
  const holdfast = await protectedClient(url, { clock })
  /** Runs one heartbeat, and resolves to whether the server answered for every lock. */
  async function beat(): Promise<boolean> {
    using renew = vi.spyOn(holdfast.engine, 'renew')
    const actions = [...due]
    due.clear()
    for (const action of actions) action()
    expect(renew).toHaveBeenCalled()
    const results = renew.mock.settledResults
    await until(() => results.every(({ type }) => type !== 'incomplete'), {
      what: 'the check to end',
      ...PATIENT,
    })
    return results.every(
      (result) =>
        result.type === 'fulfilled' && result.value.every(({ state }) => state !== 'unknown'),
    )
  }
  return Object.assign(holdfast, { beat })
}

type Stepped = Awaited<ReturnType<typeof steppedClient>>

async function nextCheck(holdfast: Stepped): Promise<void> {
  await until(holdfast.beat, { what: 'a complete check', ...PATIENT })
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
async function expectOnlyReads(server: RunningServer, holdfast: Stepped, names: string[]) {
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
  await using web = await steppedClient(server.url)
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
    await nextCheck(web)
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
  await using web = await steppedClient(url)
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
  await nextCheck(web)
  await untilHoursLeft(replica, names, 24)
  await nextCheck(web)
  await expectOnlyReads(replica, web, names)
})

it('repairs keys that were persisted, shortened or deleted at the first check', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using web = await steppedClient(server.url)
  const names = ['persisted', 'both', 'record', 'shortened', 'evicted']
  await inBatches(names, (name) => lock(web, name).acquire())
  const persistedFences = [await fenceKey(server, 'both'), await fenceKey(server, 'record')]
  for (const key of ['holdfast:both', ...persistedFences]) await server.call('persist', key)
  await server.call('pexpire', 'holdfast:shortened', HOUR_MS / 4)
  await server.call('del', await fenceKey(server, 'evicted'))
  await server.call('persist', 'holdfast:persisted')

  await nextCheck(web)
  const hoursLeft = (await read(server, 'pttl', names)).map((ms) => Math.round(ms / HOUR_MS))
  expect(hoursLeft).toEqual(names.map(() => 1))
  await expectOnlyReads(server, web, names)
  for (const key of [...persistedFences, await fenceKey(server, 'evicted')])
    expect(await server.call('pttl', key)).toBeGreaterThan(HOUR_MS)
})

/** Takes from a lock's fence key the time that would pass, and removes the lock key's TTL. */
async function persistAfter(server: RunningServer, name: string, idleMs: number): Promise<void> {
  const key = await fenceKey(server, name)
  await server.call('pexpire', key, Number(await server.call('pttl', key)) - idleMs)
  await server.call('persist', `holdfast:${name}`)
}

it('keeps the fence key for fenceTtlMs after an idle lock, so a lost TTL does not free it', async () => {
  await using server = await startServer()
  await endFirstPause(server.url)
  await using web = await steppedClient(server.url)
  await using plain = await protectedClient(server.url, { afterFailover: 'grant' })
  const names = ['idle', 'extended']
  await inBatches(names, (name) => lock(web, name).acquire())
  await lock(plain, 'extended').extend(DAY)
  await nextCheck(web)

  for (const name of names) {
    const endsAt = Number(await server.call('pexpiretime', `holdfast:${name}`))
    const keptUntil = Number(await server.call('pexpiretime', await fenceKey(server, name)))
    expect(Math.round((keptUntil - endsAt) / HOUR_MS)).toBe(24)
    await persistAfter(server, name, HOUR_MS / 2)
    expect(await plain.mutex(name).tryAcquire()).toBeNull()
  }
})

it('does not revive an expired lock that lost its TTL', async () => {
  await using server = await startServer()
  await using plain = await protectedClient(server.url, { afterFailover: 'grant' })
  await lock(plain, 'seat').acquire({ ttlMs: 60_000 })
  await persistAfter(server, 'seat', 61_000)
  expect(await lock(plain, 'seat').extend(DAY)).toBeNull()
})

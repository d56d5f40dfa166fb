// @module-tag redis
import { type ConnectOptions, connect, type Holdfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { Redis } from 'ioredis'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { serverId } from '../../../src/engines/redis/scripts.generated.ts'
import { queueEntry, tryAcquire } from '../../../src/testing/contract/steps.ts'
import { timesRun } from '../../support/clients/holdfasts.ts'
import { codeOf } from '../../support/docs/blocks.mjs'
import { type ProxiedRequest, type Proxy, startProxy } from '../../support/network/proxy.ts'
import { behindRelay } from '../../support/network/relayed.ts'
import {
  ROUTES,
  type ShardingTraits,
  startShardingProxy,
} from '../../support/network/sharding-proxy.ts'
import { startServer } from '../../support/servers/servers.ts'
import { describeOnce, describeServers } from '../../support/servers/servers-under-test.ts'
import { until } from '../../support/until.ts'
import {
  callsPerLock,
  isBatched,
  modeOf,
  NAMES,
  open,
  PATIENT,
  runFreeLocks,
} from './routing-support.ts'

const RELAYED = 'relays the connection'
const NOT_RELAYED = 'not known to lead to one server'

const isInline = ({ raw }: ProxiedRequest): boolean => String(raw) === 'client info\r\n'
const isSample = ({ args }: ProxiedRequest): boolean => args[1] === serverId.sha1

function watch(proxy: Proxy, matches: (request: ProxiedRequest) => boolean): ProxiedRequest[] {
  const seen: ProxiedRequest[] = []
  proxy.onRequest((request) => void (matches(request) && seen.push(request)))
  return seen
}

async function reconnect(holdfast: Holdfast, proxy: Proxy): Promise<void> {
  const { connections } = proxy.counters
  proxy.dropConnections()
  const isBack = () => holdfast.inspect('a').then(() => proxy.counters.connections > connections)
  await until(isBack, { what: 'a reconnect' })
}

describeServers('calls for different locks through a TCP relay', (name) => {
  it('share scripts, unless the server lacks CLIENT INFO', async () => {
    await using server = await startServer({ server: name })
    const relay = await behindRelay(server.url)
    await using holdfast = await open(relay.url)
    const canIdentify = !server.version.startsWith('6.0')
    const scripts = await callsPerLock(holdfast, server)
    if (canIdentify) expect(scripts).toBeLessThan(0.2)
    else expect(scripts).toBeGreaterThanOrEqual(2)
    expect(await modeOf(holdfast)).toContain(canIdentify ? RELAYED : 'Redis 6.2')
  })

  it('stay apart if the proxy encodes commands again', async () => {
    await using proxy = await startShardingProxy(() => 0, { inline: 'encodes' }, name)
    await using holdfast = await open(proxy.url)
    expect(await callsPerLock(holdfast, proxy.shards[0]!)).toBeGreaterThanOrEqual(2)
  })
})

describeOnce('the check of a proxy', () => {
  it('runs once per connection, and only if calls for different locks overlap', async () => {
    await using server = await startServer()
    await using proxy = await startProxy({ targetPort: server.port })
    await using holdfast = await open(proxy.url)
    const inline = watch(proxy, isInline)
    for (const name of NAMES) await holdfast.mutex(name).run(() => {})
    expect(inline).toHaveLength(0)
    for (const checks of [1, 2]) {
      expect(await callsPerLock(holdfast, server)).toBeLessThan(0.2)
      expect(inline).toHaveLength(checks)
      await reconnect(holdfast, proxy)
    }
  })

  it('follows the first renewal of locks that were acquired one at a time', async () => {
    await using server = await startServer()
    await using proxy = await startProxy({ targetPort: server.port })
    await using holdfast = await open(proxy.url)
    const entries = NAMES.map((name) => queueEntry(name, { ttlMs: 10_000 }))
    for (const entry of entries) await tryAcquire(holdfast.engine, entry)
    const held = entries.map(() => ({ state: 'held' }))
    proxy.blackHole('requests', isSample)
    const samples = watch(proxy, isSample)
    expect(await holdfast.engine.renew(entries)).toMatchObject(held)
    await until(() => samples.length > 0, { what: 'the check to start' })
    proxy.heal()
    expect(await modeOf(holdfast)).toContain(RELAYED)
    const before = await timesRun(server, 'evalsha')
    expect(await holdfast.engine.renew(entries)).toMatchObject(held)
    // The recovery check may be due too.
    expect((await timesRun(server, 'evalsha')) - before).toBeLessThanOrEqual(2)
  })

  it('applies to the server that replaces the first one behind the relay', async () => {
    await using first = await startServer()
    await using second = await startServer()
    await using sharding = await startShardingProxy(ROUTES['whole key'])
    await using proxy = await startProxy({ targetPort: first.port })
    await using holdfast = await open(proxy.url, { afterFailover: 'grant' })
    expect(await callsPerLock(holdfast, first)).toBeLessThan(0.2)
    proxy.retarget(second.port)
    await reconnect(holdfast, proxy)
    expect(await callsPerLock(holdfast, second)).toBeLessThan(0.2)
    proxy.retarget(Number(new URL(sharding.url).port))
    await reconnect(holdfast, proxy)
    await using rival = await open(sharding.url, { afterFailover: 'grant' })
    await expectOwnShards(holdfast, rival, NAMES)
    expect(await modeOf(holdfast)).toContain(NOT_RELAYED)
  })

  it('does not let a batch skip the pause of a server that replaces the first one', async () => {
    await using first = await startServer()
    await using second = await startServer()
    await using proxy = await startProxy({ targetPort: first.port })
    await using holder = await open(first.url)
    await using holdfast = await open(proxy.url)
    expect(await callsPerLock(holdfast, first)).toBeLessThan(0.2)
    await Promise.all(NAMES.map((name) => holder.mutex(name).acquire()))
    proxy.retarget(second.port)
    await reconnect(holdfast, proxy)
    expect(await modeOf(holdfast)).toContain(RELAYED)
    const attempts = NAMES.map((name) => tryAcquire(holdfast.engine, queueEntry(name)))
    expect(await Promise.all(attempts)).toMatchObject(NAMES.map(() => ({ state: 'absent' })))
  })

  it.each([
    ['closes the connection', (proxy: Proxy) => proxy.cutBeforeServer(isInline)],
    ['gets no reply', (proxy: Proxy) => proxy.blackHole('requests', isInline)],
  ])('fails no call and is not repeated if the inline command %s', async (_, fail) => {
    await using server = await startServer()
    await using proxy = await startProxy({ targetPort: server.port })
    await using holdfast = await connect(proxy.url, { requestTimeoutMs: 30_000, ttlMs: 60_000 })
    const lease = await holdfast.mutex('kept').acquire()
    const inline = watch(proxy, isInline)
    fail(proxy)
    expect(await callsPerLock(holdfast, server)).toBeGreaterThanOrEqual(2)
    await reconnect(holdfast, proxy)
    expect(await modeOf(holdfast)).toContain(NOT_RELAYED)
    expect(inline).toHaveLength(1)
    expect(await lease.release()).toBe(true)
  })

  it('is repeated later if the inline command fails once after it has passed', async () => {
    await using server = await startServer()
    await using proxy = await startProxy({ targetPort: server.port })
    await using holdfast = await open(proxy.url)
    expect(await modeOf(holdfast)).toContain(RELAYED)
    await reconnect(holdfast, proxy)
    proxy.cutBeforeServer(isInline)
    await modeOf(holdfast)
    expect(await modeOf(holdfast)).toContain('could not be checked')
  })

  it.each([
    [600_000, 1],
    [1000, 0],
  ])('with a TTL of %i ms on a slow link, holds back commands %i times', async (ttlMs, count) => {
    await using server = await startServer()
    await using proxy = await startProxy({ targetPort: server.port })
    await using holdfast = await open(proxy.url, { ttlMs })
    await holdfast.mutex('a').run(() => {})
    const inline = watch(proxy, isInline)
    proxy.delay({ replyMs: 200, match: isSample })
    await modeOf(holdfast)
    expect(inline).toHaveLength(count)
  })

  it('waits for a faster sample if any Holdfast on its client has a short TTL', async () => {
    await using server = await startServer()
    await using proxy = await startProxy({ targetPort: server.port })
    const client = new Redis(proxy.url, { lazyConnect: true })
    await using holdfast = await connect(client, PATIENT)
    await using other = await connect(client, { ...PATIENT, ttlMs: 1000 })
    await other.mutex('a').run(() => {})
    const inline = watch(proxy, isInline)
    proxy.delay({ replyMs: 200, match: isSample })
    await modeOf(holdfast)
    expect(inline).toHaveLength(0)
    proxy.delay({})
    const isRelayed = async () => (await modeOf(holdfast))?.includes(RELAYED)
    await until(isRelayed, { what: 'another check', timeoutMs: 40_000, everyMs: 200 })
  })

  it('does not let an unused engine keep a shared connection open', async () => {
    await using server = await startServer()
    const client = new Redis(server.url, { lazyConnect: true })
    redis(client)
    const holdfast = await connect(client)
    await holdfast.mutex('a').run(() => {})
    await holdfast.close()
    const isAlone = async () => !(await server.cli('client', 'list')).trim().includes('\n')
    await until(isAlone, { what: 'the connection to close' })
  })

  it('gives each call its own reply if Holdfasts share a client behind a slow relay', async () => {
    await using server = await startServer()
    const relay = await behindRelay(server.url, 0, 5)
    const client = new Redis(relay.url, { lazyConnect: true })
    const all = await Promise.all([1, 2, 3].map(() => connect(client, PATIENT)))
    onTestFinished(async () => void (await Promise.all(all.map((holdfast) => holdfast.close()))))
    const contend = async (holdfast: Holdfast, round: number): Promise<string[]> => {
      const attempts = NAMES.map((name) => holdfast.mutex(`${name}:${round}`).tryAcquire())
      return (await Promise.all(attempts)).flatMap((lease) => lease?.name ?? [])
    }
    for (let round = 0; round < 6; round++) {
      const granted = await Promise.all(all.map((holdfast) => contend(holdfast, round)))
      expect(granted.flat().sort()).toEqual(NAMES.map((name) => `${name}:${round}`).sort())
    }
    for (const holdfast of all) expect(await modeOf(holdfast)).toContain(RELAYED)
  })

  it.each<[string, string[], ConnectOptions, string]>([
    ['may call CLIENT INFO', ['+client|info'], {}, RELAYED],
    ['may not call CLIENT INFO', [], {}, 'CLIENT INFO'],
    ['may not call INFO', ['+client|info', '-info'], { afterFailover: 'grant' }, NOT_RELAYED],
    [
      'has the keys of only some locks',
      ['+client|info', 'resetkeys', '~{*}~*', '~holdfast:[^0-9]*'],
      {},
      NOT_RELAYED,
    ],
  ])('logs nothing for a restricted user that %s', async (_, rules, options, mode) => {
    await using server = await startServer()
    const documented = codeOf('redisAcl').trim().split(/\s+/)
    await server.call('acl', 'setuser', 'app', 'on', '>secret', ...documented, ...rules)
    const relay = await behindRelay(server.url)
    using emitWarning = vi.spyOn(process, 'emitWarning')
    const user = { username: 'app', password: 'secret' }
    await using holdfast = await open(relay.url, { ...user, ...options })
    const onError = vi.fn()
    holdfast.on('error', onError)
    expect((await callsPerLock(holdfast, server)) < 0.2).toBe(mode === RELAYED)
    expect(await modeOf(holdfast)).toContain(mode)
    expect([...onError.mock.calls, ...emitWarning.mock.calls]).toEqual([])
  })

  it('only reads, so that a replica can be diagnosed', async () => {
    await using primary = await startServer()
    await using replica = await startServer({
      args: ['--replicaof', primary.host, `${primary.port}`],
    })
    const relay = await behindRelay(replica.url)
    await using holdfast = await open(relay.url)
    expect(await modeOf(holdfast)).toContain(RELAYED)
  })
})

/** Each lock must be acquired, renewed and released where a single call finds it. */
async function expectOwnShards(
  { engine }: Holdfast,
  rival: Holdfast,
  names: readonly string[],
  areAcquiredTogether = true,
): Promise<void> {
  const entries = names.map((name) => queueEntry(name, { ttlMs: 30_000 }))
  const all = (state: string) => names.map(() => ({ state }))
  const tryOneAtATime = async (
    on: Holdfast['engine'],
    each = names.map((name) => queueEntry(name)),
  ) => {
    const statuses = []
    for (const entry of each) statuses.push(await tryAcquire(on, entry))
    return statuses
  }
  const grants = areAcquiredTogether
    ? Promise.all(entries.map((entry) => tryAcquire(engine, entry)))
    : tryOneAtATime(engine, entries)
  expect(await grants).toMatchObject(all('held'))
  expect(await tryOneAtATime(rival.engine)).toMatchObject(all('absent'))
  expect(await engine.renew(entries)).toMatchObject(all('held'))
  expect(await Promise.all(entries.map((entry) => engine.release(entry)))).not.toContain(false)
  expect(await tryOneAtATime(rival.engine)).toMatchObject(all('held'))
}

describeOnce('a sharding proxy', () => {
  /** No sampled key has this prefix. */
  const byPrefix = (key: string): number => Number(key.startsWith('holdfast:eu:'))
  const byHash = ROUTES['whole key']
  const names = NAMES.map((_, index) => `${index % 3 === 2 ? 'eu' : 'us'}:${index}`)

  describe.each<[string, (key: string) => number, ShardingTraits, boolean?]>([
    ['by hash, without CLIENT', byHash, { inline: 'encodes', refusesClient: true }],
    ['by hash, forwarding bytes unchanged', byHash, {}],
    ['by prefix, without CLIENT', byPrefix, { inline: 'encodes', refusesClient: true }],
    ['by prefix, encoding inline commands', byPrefix, { inline: 'encodes' }],
    ['by prefix, with locks acquired one at a time', byPrefix, { inline: 'encodes' }, false],
    ['by prefix, refusing inline commands', byPrefix, { inline: 'refuses' }],
    ['by prefix, closing on inline commands', byPrefix, { inline: 'closes' }],
    ['by prefix, forwarding bytes but checking keys', byPrefix, { checksKeys: true }],
  ])('that routes %s', (_, route, traits, areAcquiredTogether) => {
    // Without the pause, no replication ID stops a script on the wrong shard.
    it.each([undefined, 'grant'] as const)(
      'keeps each lock on its shard with afterFailover: %s',
      async (afterFailover) => {
        await using proxy = await startShardingProxy(route, traits)
        await using holdfast = await open(proxy.url, { afterFailover })
        await using rival = await open(proxy.url, { afterFailover })
        await runFreeLocks(holdfast)
        await modeOf(holdfast)
        await expectOwnShards(holdfast, rival, names, areAcquiredTogether)
        expect(await isBatched(holdfast, proxy.shards[0]!, proxy.shards[1]!)).toBe(false)
      },
    )
  })
})

// @module-tag redis
import { connect, createHoldfast, type Finding, type Holdfast } from 'holdfast'
import { quorum } from 'holdfast/quorum'
import { openRedis } from 'holdfast/redis'
import { describe, expect, it, onTestFinished } from 'vitest'
import { loadRelease } from '../../../support/package/release.ts'
import { NEWEST_RELEASE } from '../../../support/package/releases.ts'
import { startCluster } from '../../../support/servers/cluster.ts'
import { type RunningServer, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { granted, promote, TIMEOUTS } from './support.ts'

const REMEDY = /\+info.*afterFailover: 'grant'/
const REFUSED = { name: 'EngineError', message: expect.stringMatching(REMEDY), outcome: 'none' }
const PATIENT = { commandTimeoutMs: 10_000 }
const LONG = { ttlMs: 60_000 }

/** The default user keeps its permissions, so that the test can inspect the server. */
const USER = ['app', 'on', '>pw', '~*', '&*', '+@all']
const asApp = (url: string): string => url.replace('://', '://app:pw@')
const setRules = (server: RunningServer, ...rules: string[]) =>
  server.call('acl', 'setuser', 'app', ...rules)

async function serverWith(...rules: string[]): Promise<RunningServer> {
  const server = await startServer({ args: ['--user', ...USER, ...rules] })
  onTestFinished(() => server.stop())
  return server
}

/** An instance that has not connected yet, and whose calls therefore meet the refusal. */
async function unconnected(server: RunningServer): Promise<Holdfast> {
  return createHoldfast({ engine: await openRedis(asApp(server.url), PATIENT) })
}

async function untilWaiting(holdfast: Holdfast, name: string, count: number): Promise<void> {
  await until(async () => (await holdfast.inspect(name))?.waiting === count, { what: 'the queue' })
}

describe('a server that hides its identity', () => {
  it.each([
    ['INFO', ['-@dangerous'], 'with INFO'],
    ['the recovery record', ['resetkeys', '~holdfast:*', '~{holdfast:?*}~*'], '~{holdfast:*}~*'],
  ])('is refused at start-up if the ACL denies %s', async (_, rules, reason) => {
    const server = await serverWith(...rules)
    const connecting = connect(asApp(server.url))
    await expect(connecting).rejects.toMatchObject({ ...REFUSED, transient: false })
    await expect(connecting).rejects.toThrow(reason)
    await using lazy = createHoldfast(asApp(server.url))
    await expect(lazy.election('leader').lead(() => {})).rejects.toThrow(REMEDY)
    expect(await lazy.diagnose()).toMatchObject([
      { code: 'setup-refused', severity: 'danger', advice: REFUSED.message },
    ])
    await using _reader = await connect(asApp(server.url), { readOnly: true })
    expect(await server.call('dbsize')).toBe(0)
  })

  it('grants no kind of lock, and grants again as soon as the ACL allows INFO', async () => {
    const server = await serverWith('-info')
    await using holdfast = await unconnected(server)
    let runs = 0
    const work = () => ++runs
    const outcomes = await Promise.allSettled([
      holdfast.mutex('a').tryRun(work),
      holdfast.semaphore('b', { capacity: 2 }).run(work),
      holdfast.readWriteLock('c').read.run(work),
      holdfast.all(['d', 'e']).run(work),
      holdfast.once('f', work, { keepMs: 60_000 }),
      ...Array.from({ length: 100 }, (_, index) => holdfast.mutex(`batch:${index}`).run(work)),
    ])
    for (const outcome of outcomes) expect(outcome).toMatchObject({ reason: REFUSED })
    expect([runs, await server.call('dbsize')]).toEqual([0, 0])
    await setRules(server, '+info')
    expect(await holdfast.mutex('a').run(work)).toBe(1)
  })

  it('still renews and releases, and refuses new calls with a transient error', async () => {
    const server = await serverWith()
    await using holdfast = await connect(asApp(server.url), { requestTimeoutMs: 1000 })
    const lease = await holdfast.mutex('held').acquire(LONG)
    await setRules(server, '-info')
    const refusal = { message: expect.stringMatching(REMEDY), transient: true }
    await expect(holdfast.mutex('new').tryAcquire()).rejects.toMatchObject(refusal)
    await lease.renew()
    expect(await lease.release()).toBe(true)
    expect(await server.call('exists', 'holdfast:held', 'holdfast:new')).toBe(0)
  })

  it.each([
    ['a protected process', ''],
    ['a process that accepts the risk', '?afterFailover=grant'],
  ])('grants nothing to a waiter after a failover, if %s releases', async (_, query) => {
    const server = await serverWith()
    await using holder = await connect(asApp(server.url) + query, TIMEOUTS)
    await using waiter = await connect(asApp(server.url), { requestTimeoutMs: 1000 })
    const lease = await holder.mutex('a').acquire(LONG)
    const outcome = waiter
      .mutex('a')
      .run(() => 'ran', { ttlMs: 3000 })
      .catch(String)
    await untilWaiting(holder, 'a', 1)
    await setRules(server, '-info')
    await promote(server)
    await server.call('client', 'kill', 'user', 'app')
    await lease.release()
    expect(await outcome).toMatch(REMEDY)
    await until(async () => (await holder.inspect('a')) === null, { what: 'a free lock' })
  })

  it('pauses if it has restarted while it was hidden', async () => {
    const server = await serverWith('-info')
    await setRules(server, '+info')
    await using holdfast = await connect(asApp(server.url), { requestTimeoutMs: 1000 })
    await using _lost = await holdfast.mutex('a').acquire({ renew: false })
    // The restart also loses the permission, which was never saved.
    await server.restart({ keepData: false })
    const isRefused = () => holdfast.mutex('a').tryAcquire().then(String, String)
    await until(async () => REMEDY.test(await isRefused()), { what: 'the refusal' })
    await setRules(server, '+info')
    expect(await holdfast.mutex('a').tryAcquire()).toBeNull()
  })

  it(`excludes ${NEWEST_RELEASE} with either remedy`, { tags: ['releases'] }, async () => {
    const server = await serverWith('-@dangerous')
    const released = await loadRelease<{ connect: typeof connect }>(NEWEST_RELEASE, ['index.ts'])
    await using old = await released.connect(asApp(server.url), TIMEOUTS)
    for (const afterFailover of ['grant', undefined] as const) {
      const first = await granted(old.mutex('a').tryAcquire(LONG))
      if (afterFailover === undefined) await setRules(server, '+info')
      await using current = await connect(asApp(server.url), { ...TIMEOUTS, afterFailover })
      expect(await current.mutex('a').tryAcquire()).toBeNull()
      await first.release()
      await using _second = await granted(current.mutex('a').tryAcquire(LONG))
      expect(await old.mutex('a').tryAcquire()).toBeNull()
    }
  })
})

it('refuses only the hidden shard of a Cluster, even after a redirect', async () => {
  const cluster = await startCluster({ primaries: 2, args: ['--user', ...USER] })
  onTestFinished(() => cluster.stop())
  const [source, target] = [
    await cluster.primaryOf('holdfast:a'),
    await cluster.primaryOf('holdfast:b'),
  ]
  expect(source).not.toBe(target)
  await setRules(target.server, '-info')
  const url = `redis+cluster://app:pw@127.0.0.1:${source.port}`
  const engine = await openRedis(url, PATIENT)
  await using holdfast = createHoldfast({ engine, requestTimeoutMs: 1000 })
  const refused = { ...REFUSED, transient: true }
  await holdfast.mutex('a').run(() => {})
  await expect(holdfast.mutex('b').tryAcquire()).rejects.toMatchObject(refused)
  const migration = await cluster.migrate(await cluster.slotOf('holdfast:a'), target)
  await migration.moveKeys()
  await migration.finish()
  await expect(holdfast.mutex('a').tryAcquire()).rejects.toMatchObject(refused)
  expect(await target.server.call('exists', 'holdfast:a')).toBe(0)
})

it('ends no election on a Cluster that hides its identity briefly after connect', async () => {
  const cluster = await startCluster({ primaries: 2, args: ['--user', ...USER] })
  onTestFinished(() => cluster.stop())
  const names = ['a', 'b']
  const shards = await Promise.all(names.map((name) => cluster.primaryOf(`holdfast:${name}`)))
  const setAll = (rule: string) => Promise.all(shards.map(({ server }) => setRules(server, rule)))
  await using holdfast = await connect(`redis+cluster://app:pw@127.0.0.1:${shards[0]?.port}`, {
    requestTimeoutMs: 1000,
  })
  await setAll('-info')
  const outcomes = names.map((name) => {
    const { promise, resolve } = Promise.withResolvers<unknown>()
    holdfast
      .election(name)
      .lead(() => resolve('leads'))
      .catch(resolve)
    return promise
  })
  await Promise.all(
    names.map((name) => expect(holdfast.mutex(`{${name}}`).tryAcquire()).rejects.toThrow(REMEDY)),
  )
  await setAll('+info')
  expect(await Promise.all(outcomes)).toEqual(['leads', 'leads'])
})

describe('a quorum', () => {
  async function quorumOf(servers: readonly RunningServer[], warnings: Finding[] = []) {
    const engines = await Promise.all(servers.map(({ url }) => openRedis(asApp(url), PATIENT)))
    const warn = (finding: Finding) => void warnings.push(finding)
    return createHoldfast({ engine: quorum(engines, { nodeTimeoutMs: 10_000, warn }) })
  }

  it('is refused if most nodes are hidden, and leaves no entry on the others', async () => {
    const servers = await Promise.all([serverWith(), serverWith('-info'), serverWith('-info')])
    const urls = servers.map(({ url }) => asApp(url))
    await expect(connect(`quorum:${urls.join()}`)).rejects.toMatchObject(REFUSED)
    await using first = await connect(urls[0])
    await using _held = await first.mutex('held').acquire(LONG)
    await using holdfast = await quorumOf(servers)
    for (const name of ['free', 'held'])
      await expect(holdfast.mutex(name).acquire(LONG)).rejects.toMatchObject(REFUSED)
    await holdfast.close()
    expect(await first.inspect('free')).toBeNull()
    expect(await first.inspect('held')).toMatchObject({ waiting: 0 })
    for (const server of servers.slice(1)) expect(await server.cli('keys', 'holdfast:*')).toBe('')
  })

  it('works with one hidden node of three, and logs it once', async () => {
    const servers = await Promise.all([serverWith('-info'), serverWith(), serverWith()])
    const warnings: Finding[] = []
    await using holdfast = await quorumOf(servers, warnings)
    const lease = await holdfast.mutex('a').acquire(LONG)
    const next = holdfast.mutex('a').run(() => 'ran')
    await untilWaiting(holdfast, 'a', 1)
    await lease.release()
    expect(await next).toBe('ran')
    expect(warnings).toMatchObject([{ code: 'setup-refused', advice: REFUSED.message }])
    expect(await servers[0].cli('keys', 'holdfast:*')).toBe('')
  })
})

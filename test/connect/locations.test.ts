// @module-tag isolated
import { type ConnectOptions, connect, type Holdfast } from 'holdfast'
import { runTick } from 'holdfast/schedule'
import { createClient, createSentinel } from 'redis'
import { describe, expect, it, onTestFinished } from 'vitest'
import { CliSandbox } from '../cli/support.ts'
import { combinations, startWorld, type Topology } from '../engines/redis/clients-topologies.ts'
import { granted, KINDS } from '../engines/redis/recovery/support.ts'
import { startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { cli, expectSharing, OPTIONS, RARELY } from './sharing.ts'

function kept<T extends AsyncDisposable>(resource: T): T {
  onTestFinished(async () => await resource[Symbol.asyncDispose]())
  return resource
}

async function open(target: unknown, options: ConnectOptions = {}): Promise<Holdfast> {
  return kept(await connect(target as string, { ...OPTIONS, ...options }))
}

/** Each row is a URL, and the other URLs and clients that must reach the same locks. */
async function cross(rows: [string, ...unknown[]][]): Promise<void> {
  const groups: Holdfast[][] = []
  for (const namespace of [undefined, 'staging']) {
    for (const row of rows) {
      const group: Holdfast[] = []
      for (const target of row) group.push(await open(target, { namespace }))
      const { location } = group[0]!
      // A client may not reveal its address.
      for (const each of group)
        expect({ address: location.address, ...each.location }).toEqual(location)
      const flags = namespace ? ['--namespace', namespace] : []
      await expectCliToReach(group.at(-1)!, row[0], flags)
      // Processes are slow to start, so only the second row, which has other settings, gets them.
      if (namespace && row === rows[1]) await expectRunToShare(group.at(-1)!, row[0], flags)
      groups.push(group)
    }
  }
  expect(new Set(groups.map(([first]) => JSON.stringify(first!.location))).size).toBe(groups.length)
  await expectSharing(groups)
}

async function expectCliToReach(app: Holdfast, url: string, flags: string[]): Promise<void> {
  for (const [kind, tryLock] of KINDS) {
    await using lease = await granted(tryLock(app, kind))
    expect((await cli(url, 'show', kind, '--json', ...flags)).out).toContain(`${lease.fence}`)
  }
  await expect(
    runTick(app, 'bill', RARELY, () => Promise.reject(new Error('no'))),
  ).rejects.toThrow()
  expect(await cli(url, 'status', '--check', ...flags)).toMatchObject({
    code: 1,
    out: expect.stringContaining('--retry-failed bill'),
  })
}

async function expectRunToShare(app: Holdfast, url: string, flags: string[]): Promise<void> {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  const run = (...args: string[]) =>
    sandbox.holdfast(['run', ...args, ...flags, '--', 'echo', 'ran'], { HOLDFAST_URL: url }).end()
  // A mutex would also be shared by the other Redis layout.
  await using _ = await app.semaphore('pool', { capacity: 2 }).acquire({ permits: 2 })
  expect(await run('pool', '--capacity', '2', '--wait', '0')).toMatchObject({ code: 75, out: '' })
  expect(await run('mail', '--cron', RARELY.cron, '--timezone', 'UTC')).toMatchObject({
    code: 0,
    out: 'ran\n',
  })
  await runTick(app, 'mail', RARELY, () => expect.unreachable('The tick ran twice.'))
}

async function crossRedis(topology: Topology): Promise<void> {
  const world = await startWorld(topology)
  onTestFinished(() => world.stop())
  const hosts = world.addresses.map(({ host, port }) => `${host}:${port}`).join()
  const url = {
    single: `redis://${hosts}`,
    cluster: `redis+cluster://${hosts}`,
    sentinel: `redis+sentinel://${hosts}/holdfast`,
  }[topology]
  const plain: [string, ...unknown[]] = [url, `${url}?keyPrefix=`]
  const prefixed: [string, ...unknown[]] = [`${url}?keyPrefix=app:`]
  for (const { make } of combinations.filter((each) => each.topology === topology)) {
    const made = await make(world)
    onTestFinished(async () => void (await made.close()))
    ;(made.keyPrefix ? prefixed : plain).push(made.client)
  }
  const keyPrefix = Buffer.from('app:')
  const rows: (typeof plain)[] = [plain, prefixed, [`${url}?keyPrefix={app}:&prefix=locks:`]]
  if (topology === 'single') {
    prefixed.push(createClient({ url, keyPrefix }))
    rows.push([`${url}/1`, `${url}?db=1`, createClient({ url, database: 1 })])
  } else if (topology === 'sentinel') {
    prefixed.push(
      createSentinel({ name: 'holdfast', sentinelRootNodes: [...world.addresses], keyPrefix }),
    )
  }
  await cross(rows)
}

describe('connections share everything if they report the same location', () => {
  it('on Redis', { tags: ['redis'] }, () => crossRedis('single'))
  it('on a Redis Cluster', { tags: ['redis', 'full'] }, () => crossRedis('cluster'))
  it('with Sentinel', { tags: ['redis', 'full'] }, () => crossRedis('sentinel'))

  it('on a quorum', { tags: ['redis'] }, async () => {
    const nodes = (await Promise.all([startServer(), startServer(), startServer()])).map(kept)
    const [a, b, c] = nodes.map(({ url }) => url)
    const options = { nodeTimeoutMs: 20_000 }
    const first = await open(`quorum:${a}?keyPrefix=app:,${b},${c}`, options)
    const last = await open(`quorum:${a},${b}?db=0,${c}?keyPrefix=app:`, options)
    expect(last.location).toEqual({ ...first.location, prefix: 'app:holdfast:', keyPrefix: 'app:' })
    await first.mutex('m').acquire()
    expect(await last.mutex('m').tryAcquire()).toBeNull()
    // Released versions apply a keyPrefix after a second ?, so it must select the same keys.
    const mistyped = await open(`quorum:${a}?sentinelUsername=x?keyPrefix=app:,${b},${c}`, options)
    expect(await mistyped.mutex('m').tryAcquire()).toBeNull()
    for (const node of nodes) expect(await node.call('keys', '[^a]*')).toEqual([])
    // Checking with the wrong settings leaves keys, which must not look like another application.
    const wrong = await open(`quorum:${a},${b},${c}?prefix=app:holdfast:`, options)
    expect(JSON.stringify(await wrong.diagnose())).toContain('key-layout')
    expect(JSON.stringify(await first.diagnose())).not.toContain('key-layout')
    await expect(open(`quorum:${a}?keyPrefix=a,${b},${c}?keyPrefix=c`)).rejects.toThrow(
      /two values/,
    )
  })

  it('on PostgreSQL', { tags: ['postgresql', 'full'] }, async () => {
    const { url } = kept(await startPostgres())
    const { default: pg } = await import('pg')
    const pool = new pg.Pool({ connectionString: url, options: '-c search_path=app' })
    onTestFinished(() => pool.end())
    await pool.query("CREATE SCHEMA app; CREATE USER shop SUPERUSER PASSWORD 'pw'")
    await pool.query('CREATE DATABASE shop')
    const shop = `postgres://shop:pw@${new URL(url).host}`
    await cross([
      [url, `${url}?schema=app`, pool],
      [`${shop}/shop`, shop],
    ])
  })

  it('on MySQL', { tags: ['mysql', 'full'] }, async () => {
    const server = kept(await startMysql())
    await server.query('CREATE DATABASE other')
    const pool = (await import('mysql2/promise')).createPool(server.url)
    onTestFinished(() => pool.end())
    const other = Object.assign(new URL(server.rootUrl), { pathname: '/other' }).href
    await cross([[server.url, pool, pool.pool], [other]])
  })

  it('on MongoDB', { tags: ['mongodb', 'full'] }, async () => {
    const { url } = kept(await startMongodb())
    const client = new (await import('mongodb')).MongoClient(url)
    onTestFinished(() => client.close())
    const other = Object.assign(new URL(url), { pathname: '/other' }).href
    await cross([
      [url, client],
      [other, client.db('other')],
    ])
  })

  it('on SQLite', { tags: ['full'] }, async () => {
    const sandbox = new CliSandbox()
    onTestFinished(() => sandbox.dispose())
    const folder = `sqlite:${sandbox.state}`
    await cross([[`${folder}/a.db`, `${folder}/./a.db?prefix=app:`], [`${folder}/b.db`]])
  })
})

describe('keys of the other Redis layout', { tags: ['redis'] }, () => {
  it.each([
    ['keyPrefix=app:', 'prefix=app:holdfast:', 'keyPrefix "app:" and prefix "holdfast:"'],
    ['prefix=app:holdfast:', 'keyPrefix=app:', 'keyPrefix "" and prefix "app:holdfast:"'],
    ['keyPrefix=app:', 'prefix=app:', 'with keyPrefix "app:".'],
    ['keyPrefix={a}:', 'prefix={a}:holdfast:', 'keyPrefix "{a}:" and prefix "holdfast:"'],
  ])('from %s are reported to %s, without failing', async (own, other, settings) => {
    const base = `${kept(await startServer()).url}?afterFailover=grant&commandTimeoutMs=20000&`
    await (await open(base + own)).semaphore('s', { capacity: 1 }).acquire()
    const named = expect.stringContaining(settings)
    expect(await cli(base + other, 'status', '--check')).toMatchObject({ code: 0, err: named })
    expect(await (await open(base + other)).diagnose()).toContainEqual(
      expect.objectContaining({ code: 'key-layout', severity: 'note', seen: named }),
    )
    expect(await cli(base + own, 'status')).toMatchObject({ code: 0, err: '' })
    for (const query of ['prefix={a}:other:', '']) {
      await (await open(base + query)).mutex('own').acquire()
      expect(await cli(base + query, 'status')).toMatchObject({ code: 0, err: '' })
    }
  })

  it('are named by a status that finds nothing, and by no other', async () => {
    const { url } = kept(await startServer())
    expect(await cli(url, 'status')).toMatchObject({ code: 0, err: '' })
    for (const [keyPrefix, job] of [
      ['app:', 'bill'],
      ['{tag}:', 'bill'],
      ['shop:', 'bill:{42}'],
    ] as const) {
      await runTick(await open(`${url}?keyPrefix=${keyPrefix}`), job, RARELY, () => {})
    }
    await runTick(await open(`${url}?keyPrefix=web:&prefix=locks:`), 'bill', RARELY, () => {})
    await runTick(await open(url, { prefix: 'unrelated:' }), 'bill', RARELY, () => {})
    const { code, err } = await cli(url, 'status', '--check')
    expect(code).toBe(0)
    expect(err).toContain('under keyPrefix "app:", "shop:", "web:", "{tag}:".')
    expect((await cli(`${url}?keyPrefix=app:`, 'status')).err).toBe('')

    await runTick(await open(url), 'bill', RARELY, () => {})
    expect((await cli(url, 'status')).err).toBe('')
    expect((await cli(`${url}?keyPrefix=typo:`, 'status')).err).toContain('keyPrefix "", "app:"')
  })

  it.each(['single', 'cluster'] as const)(
    'are not suggested to an idle application that has its own (%s)',
    async (topology) => {
      const world = await startWorld(topology)
      onTestFinished(() => world.stop())
      const hosts = world.addresses.map(({ host, port }) => `${host}:${port}`).join()
      const url = `${topology === 'single' ? 'redis' : 'redis+cluster'}://${hosts}`
      const use = async (query: string, names: string) => {
        const holdfast = await open(`${url}?${query}`)
        for (const name of names) await holdfast.mutex(name).run(() => {})
      }
      const warning = async () => (await cli(`${url}?keyPrefix=app:`, 'status')).err
      // On a Cluster, some shards then have only the other application's keys.
      await use('keyPrefix=other:', 'abcdefghijkl')
      expect(await warning()).toContain('under keyPrefix "other:"')
      await use('keyPrefix=app:', 'a')
      expect(await warning()).toBe('')
      await use('prefix=app:holdfast:', 'a')
      expect(await warning()).toContain('keyPrefix "" and prefix "app:holdfast:"')
    },
  )

  it('are all found among more keys than a diagnosis reads', { tags: ['full'] }, async () => {
    const server = kept(await startServer())
    const apps = Array.from({ length: 10 }, (_, index) => `app${index}:`)
    for (const app of apps) {
      await runTick(await open(`${server.url}?keyPrefix=${app}`), 'bill', RARELY, () => {})
    }
    const fill = "for i = ARGV[1], ARGV[1] + 9999 do redis.call('SET', 'session:' .. i, '') end"
    for (let from = 0; from < 600_000; from += 10_000) await server.call('eval', fill, 0, from)
    expect((await cli(server.url, 'status')).err).toContain(`"${apps.join('", "')}".`)
  })

  it('are reported as possible if an empty status cannot finish its search', async () => {
    const nodes = (await Promise.all([startServer(), startServer(), startServer()])).map(kept)
    await nodes[2]?.call('acl', 'setuser', 'default', '-scan')
    const { code, err } = await cli(`quorum:${nodes.map(({ url }) => url).join(',')}`, 'status')
    expect(code).toBe(0)
    expect(err).toMatch(/the search for keys under another keyPrefix is incomplete/)
  })

  it('are not listed as locks under a prefix that should be a keyPrefix', async () => {
    const { url } = kept(await startServer())
    await (await open(`${url}?keyPrefix=app:`)).mutex('m').run(() => {})
    const mistaken = await open(url, { prefix: 'app:' })
    await mistaken.mutex('{real}~fence').acquire()
    expect((await mistaken.status()).locks.map(({ name }) => name)).toEqual(['{real}~fence'])
  })

  it('are not reached through a printed location or command', async () => {
    const url = `${kept(await startServer()).url}?keyPrefix=app:`
    const app = await open(url, { prefix: 'p:', namespace: 'n' })
    await runTick(app, 'bill', RARELY, () => Promise.reject(new Error('no'))).catch(() => {})
    const flags = ['--url', url, '--prefix', 'p:', '--namespace', 'n']
    const [status, doctor] = [
      await cli(url, 'status', ...flags),
      await cli(url, 'doctor', ...flags),
    ]
    for (const { out } of [status, doctor])
      expect(out).toContain('(keyPrefix "app:", prefix "p:", namespace "n")')
    expect(status.out).toContain(`jobs --url '${url}' --namespace n --prefix p: --retry-failed`)
  })
})

// @module-tag ecosystem
// @module-tag redis
// @module-tag postgresql
import { randomUUID } from 'node:crypto'
import { readFileSync } from 'node:fs'
import { connect } from 'holdfast'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { script } from '../../support/clients/holdfasts.ts'
import { codeOf, edit } from '../../support/docs/blocks.mjs'
import { startProxy } from '../../support/network/proxy.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { watch } from '../../support/simulation/rig.ts'
import { until } from '../../support/until.ts'
import { type RunningWorker, startWorkerd } from './workerd.ts'

const read = (path: string) => readFileSync(new URL(path, import.meta.url), 'utf8')
const CLIENTS = ['url', 'ioredis', 'pg']
const EXCLUSIVE = { isExclusive: true, fence: expect.any(Number) }
const REFUSED = {
  code: 'HOLDFAST_UNSUPPORTED',
  message: expect.stringContaining('another request'),
}
const OLDEST = { date: '2026-08-04' }

let redis: RunningServer
let postgres: RunningPostgres
let worker: RunningWorker

beforeAll(async () => {
  redis = await startServer()
  postgres = await startPostgres({ settings: ['max_connections=200'] })
  worker = await startWorkerd(read('worker.mjs'), { variables: { REDIS_URL: redis.url } })
})
afterAll(async () => {
  for (const each of [worker, postgres, redis]) await each?.[Symbol.asyncDispose]()
})

function queryFor(client: string) {
  const { url } = ['url', 'ioredis'].includes(client) ? redis : postgres
  return { client, url, name: randomUUID() }
}

async function untilHeld({ url, name }: { url: string; name: string }): Promise<void> {
  await using observer = await connect(url, { commandTimeoutMs: 10_000 })
  await until(() => observer.inspect(name), { what: 'a holder', everyMs: 50, timeoutMs: 30_000 })
}

describe.concurrent('Cloudflare Workers', () => {
  it.each(CLIENTS)('renews and hands off with one instance per request: %s', async (client) => {
    const query = queryFor(client)
    expect(await worker.request('hold', query)).toEqual(EXCLUSIVE)
    const long = worker.request('hold', { ...query, long: '1' })
    await untilHeld(query)
    const results = await Promise.all([long, ...[1, 2, 3].map(() => worker.request('hold', query))])
    expect(results).toEqual(results.map(() => EXCLUSIVE))
    expect(new Set(results.map(({ fence }) => fence)).size).toBe(4)
    expect(worker.output()).not.toContain(query.name)
  })
})

describe.concurrent('a Worker', { tags: ['full'] }, () => {
  it('aborts the signal if the server stops responding', async () => {
    await using proxy = await startProxy({ targetPort: redis.port })
    const query = queryFor('url')
    proxy.blackHole('requests', script('renew'))
    expect(await worker.request('untilAborted', { ...query, url: proxy.url })).toMatchObject({
      code: 'HOLDFAST_LEASE_LOST',
    })
  })

  it('lets a Durable Object keep its instance', async () => {
    const query = { ...queryFor('url'), durable: '1' }
    expect(await worker.request('keptInstance', query)).toEqual(EXCLUSIVE)
    expect(await worker.request('keptInstance', { ...query, long: '1' })).toEqual(EXCLUSIVE)
  })

  it('refuses an instance that a running request owns, and keeps its lease', async () => {
    const query = queryFor('url')
    const owner = worker.request('keptInstance', { ...query, long: '1' })
    await untilHeld(query)
    expect(await worker.request('keptInstance', query)).toEqual(REFUSED)
    expect(await owner).toEqual(EXCLUSIVE)
  })

  it.each([
    ['keptInstance', 'url'],
    ['keptInstance', 'pg'],
    ['keptEngine', 'ioredis'],
    ['globalInstance', 'url'],
  ])('refuses to lock in a later request: %s, %s', async (scenario, client) => {
    const query = queryFor(client)
    expect(await worker.request(scenario, query)).toEqual(EXCLUSIVE)
    expect(await worker.request(scenario, query)).toEqual(REFUSED)
    expect(await worker.request('hold', query)).toEqual(EXCLUSIVE)
  })

  it.each(['url', 'pg'])('refuses a lease from an earlier request: %s', async (client) => {
    const query = queryFor(client)
    const { code } = REFUSED
    expect(await worker.request('keptLease', query)).toEqual(['ok', 'ok', 'ok'])
    expect(await worker.request('keptLease', { ...query, end: '1' })).toEqual([
      code,
      code,
      code,
      code,
      'ok',
    ])
  })

  it('times out after a request has ended with pending timers', async () => {
    await using frozen = await startServer()
    frozen.pause()
    await worker.request('keptLease', queryFor('url'))
    expect(await worker.request('timeout', { url: frozen.url })).toMatchObject({
      message: expect.stringContaining('300 ms'),
    })
  })

  it('refuses postgres.js, and names the pool that works', async () => {
    expect(await worker.request('hold', queryFor('postgres.js'))).toEqual({
      message: expect.stringContaining('a pg pool'),
    })
  })

  it('explains the URLs that cannot work', async () => {
    for (const url of [postgres.url, 'sqlite:', 'sqlite:/tmp/locks.db']) {
      expect(await worker.request('hold', { ...queryFor('url'), url })).toEqual({
        code: 'HOLDFAST_UNSUPPORTED',
        message: expect.stringContaining('Cloudflare Workers'),
      })
    }
  })
})

describe('other Worker configurations', { tags: ['full'] }, () => {
  const LAZY = `import pg from 'pg'
    export default { async fetch(request, { URL }) {
      const { connect } = await import('holdfast')
      const result = connect(new pg.Pool({ connectionString: URL }), { commandTimeoutMs: 10000 })
        .then((holdfast) => holdfast.mutex('lazy').run(() => 'ran').finally(() => holdfast.close()))
      return Response.json(await result.catch(String))
    } }`

  it('runs the example of the guide at its compatibility date', async () => {
    const source = codeOf('workerFetch')
    await using own = await startWorkerd(source, { ...OLDEST, variables: { REDIS_URL: redis.url } })
    const [first, second] = [await own.request(), await own.request()]
    expect(second['fence']).toBeGreaterThan(first['fence'] as number)
  })

  it("runs the guide's cron trigger once for two calls, the first during an outage", async () => {
    const source = `${edit(codeOf('cloudflareCron'), { 'export default': 'const worker =' })}
      let reports = 0
      const fetch = async () => new Response(String(++reports))
      export default { async fetch(request, env) {
        await worker.scheduled({ cron: new URL(request.url).searchParams.get('cron') }, env)
        return Response.json({ reports })
      } }`
    await using server = await startServer()
    await using proxy = await startProxy({ targetPort: server.port })
    await server.kill()
    await using own = await startWorkerd(source, {
      ...OLDEST,
      variables: { REDIS_URL: proxy.url },
    })
    const now = new Date()
    const query = { cron: `${now.getUTCMinutes()} ${now.getUTCHours()} * * SUN-SAT` }
    const first = own.request('', query)
    const call = watch(first)
    await until(() => call.settled || proxy.counters.connections > 2, { what: 'retries' })
    await server.start()
    expect(await first).toEqual({ reports: 1 })
    expect(await own.request('', query)).toEqual({ reports: 1 })
  })

  it('allows importing Holdfast during a request', async () => {
    await using own = await startWorkerd(LAZY, { ...OLDEST, variables: { URL: postgres.url } })
    expect([await own.request(), await own.request()]).toEqual(['ran', 'ran'])
  })

  it('refuses a kept instance even if snapshots are not bound to requests', async () => {
    const flags = ['do_not_bind_asynclocalstorage_snapshot_to-request']
    const options = { ...OLDEST, flags, variables: { REDIS_URL: redis.url } }
    await using own = await startWorkerd(read('worker.mjs'), options)
    expect(await own.request('globalInstance', queryFor('url'))).toEqual(EXCLUSIVE)
    expect(await own.request('globalInstance', queryFor('url'))).toEqual(REFUSED)
  })
})

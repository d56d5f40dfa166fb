// @module-tag full
// @module-tag redis
import { connect, createHoldfast, type Holdfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { createCluster } from 'redis'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { GlideClusterClient } from '../../../support/clients/glide.ts'
import { codeOf } from '../../../support/docs/blocks.mjs'
import { rowAt } from '../../../support/docs/prose.ts'
import { type RunningCluster, startCluster } from '../../../support/servers/cluster.ts'
import { until } from '../../../support/until.ts'

const TABLE = 'docs/engines/redis-permissions.md#additional-permissions'
const rules = codeOf('redisAcl').trim().split(/\s+/)
const row = (first: string): string => rowAt(TABLE, first).join(' ')
const permissionsIn = (text = ''): string[] => text.match(/\+[a-z|]+/g) ?? []
const [, forAll, dropped] = /^(.*);(.*)$/.exec(row('Cluster')) ?? []
const forGlide = permissionsIn(row('GLIDE'))
const added = permissionsIn(forAll)
const all = [...rules.filter((rule) => !permissionsIn(dropped).includes(rule)), ...added]

const GLIDE = 'valkey-glide'

/** Harmless denials: clients setting their names, and the startup diagnosis of connect(). */
const CLIENTS_OWN = /^command (client\|set|info$)/
/** GLIDE also unsubscribes by itself when a connection is closed. */
const GLIDES_OWN = /^command (client\|set|sunsubscribe$)/

/** What the servers refused, as "command spublish" or "channel holdfast:...". */
async function refused(cluster: RunningCluster, tolerated = /^$/): Promise<string[]> {
  const logs = await Promise.all(cluster.nodes.map(({ server }) => server.call('acl', 'log')))
  const entries = logs.flatMap((log) => log as unknown[][])
  const denials = entries.map((entry) => {
    const field = (name: string) => String(entry[entry.indexOf(name) + 1])
    return `${field('reason')} ${field('object')}`
  })
  return [...new Set(denials)].filter((each) => !tolerated.test(each))
}

describe('a Cluster user with minimal permissions', () => {
  let cluster: RunningCluster
  let users = 0
  const own: GlideClusterClient[] = []
  beforeAll(async () => {
    cluster = await startCluster()
  })
  afterAll(async () => {
    for (const client of own) client.close()
    await cluster.stop()
  })

  async function newUser(given: readonly string[]): Promise<string> {
    users += 1
    const name = `user${users}`
    for (const { server } of cluster.nodes) {
      await server.call('acl', 'setuser', name, 'reset', 'on', '>pw', ...given)
      await server.call('acl', 'log', 'reset')
      await server.call('script', 'flush')
    }
    return name
  }

  async function fromUrl(username: string): Promise<Holdfast> {
    const hosts = cluster.addresses.map(({ host, port }) => `${host}:${port}`).join(',')
    return await connect(`redis+cluster://${username}:pw@${hosts}`)
  }

  /** Acquires, hands off and renews on every primary, and on a migrating slot. */
  async function exercise(open: (username: string) => Promise<Holdfast>, user: string) {
    await using a = await open(user)
    await using b = await open(user)
    const names = new Map<number, string>()
    for (let at = 0; names.size < cluster.nodes.length; at += 1) {
      const { port } = await cluster.primaryOf(`holdfast:${user} ${at}`)
      names.set(port, `${user} ${at}`)
    }
    for (const name of [...names.values(), `a{${user}}c`, `${user}}{`]) await handOver(a, b, name)
    const semaphore = a.semaphore(`${user} shared`, { capacity: 2 })
    const lease = await semaphore.acquire()
    await lease.renew()
    expect(await lease.release()).toBe(true)
    await a.list()
    await duringMigration(a, `${user} moves`)
  }

  async function handOver(a: Holdfast, b: Holdfast, name: string): Promise<void> {
    const lease = await a.mutex(name).acquire({ timeoutMs: 2000 })
    const next = b.mutex(name).acquire({ timeoutMs: 10_000, ttlMs: 3000 })
    next.catch(() => {})
    await until(async () => (await a.inspect(name))?.waiting === 1, { what: 'a waiter' })
    await lease.renew()
    expect(await lease.release()).toBe(true)
    expect(await (await next).release()).toBe(true)
  }

  async function duringMigration(one: Holdfast, name: string): Promise<void> {
    const key = `holdfast:${name}`
    const source = await cluster.primaryOf(key)
    const target = cluster.nodes.find((node) => node !== source) ?? source
    const migration = await cluster.migrate(await cluster.slotOf(key), target)
    await target.server.call('config', 'resetstat')
    const taken = one.mutex(name).acquire({ timeoutMs: 10_000 })
    taken.catch(() => {})
    await until(
      async () => (await target.server.cli('info', 'commandstats')).includes('cmdstat_asking:'),
      { what: 'the new owner to be asked' },
    )
    await migration.moveKeys()
    await migration.finish()
    expect(await (await taken).release()).toBe(true)
  }

  const ways: readonly (readonly [string, (username: string) => Promise<Holdfast>])[] = [
    ['a URL', fromUrl],
    [
      'node-redis',
      async (username) => {
        const rootNodes = cluster.addresses.map(({ host, port }) => ({
          url: `redis://${host}:${port}`,
        }))
        const client = createCluster({ rootNodes, defaults: { username, password: 'pw' } })
        return createHoldfast({ engine: redis(client) })
      },
    ],
    [
      GLIDE,
      async (username) => {
        const addresses = cluster.addresses.map((address) => ({ ...address }))
        const credentials = { username, password: 'pw' }
        const client = await GlideClusterClient.createClient({ addresses, credentials })
        own.push(client)
        return createHoldfast({ engine: redis(client) })
      },
    ],
  ]

  it.each(ways)(
    'can do everything with the ACL in docs/engines/redis-permissions.md through %s',
    async (way, open) => {
      await exercise(open, await newUser(way === GLIDE ? [...all, ...forGlide] : all))
      expect(await refused(cluster, way === GLIDE ? GLIDES_OWN : CLIENTS_OWN)).toEqual([])
    },
  )

  it('is given the permissions parsed from that page', () => {
    expect(added).toContain('+cluster|slots')
    expect(forGlide).toEqual(['+client|id'])
    expect(permissionsIn(dropped)).toEqual(['+publish', '+subscribe'])
  })

  it.each(added)('has a command denied without %s', async (permission) => {
    const user = await newUser(all.filter((rule) => rule !== permission))
    const problem: unknown = await exercise(fromUrl, user).catch((error: unknown) => error)
    expect(await refused(cluster), String(problem)).toContain(`command ${permission.slice(1)}`)
  })
})

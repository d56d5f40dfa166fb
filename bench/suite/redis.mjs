import { Redis } from 'ioredis'
import { haproxyServer } from '../../scripts/servers/haproxy.mjs'
import { obtain } from '../../scripts/servers/obtain.mjs'
import { freePort } from '../../scripts/servers/ports.mjs'
import { redisServer } from '../../scripts/servers/redis.mjs'
import { until } from '../../scripts/servers/until.mjs'
import { sum } from './statistics.mjs'

/** @import { Resources } from './resources.mjs' */

/**
 * Commands that only clients send, because the server also counts those inside scripts. HELLO is
 * omitted: idle contenders on the same server send it to check that it is still the primary.
 */
const CLIENT_COMMANDS = [
  'evalsha',
  'eval',
  'blpop',
  'rpush',
  'ping',
  'wait',
  'subscribe',
  'ssubscribe',
  'unsubscribe',
  'script|load',
  'script|exists',
  'client|setinfo',
]

const SLOTS = 16_384

let binary

export const findRedis = () => (binary ??= obtain('redis-7.0').catch(() => obtain('redis')))

/** @type {(info: string, prefix: string) => number} */
const field = (info, prefix) => Number.parseFloat(info.split(`\n${prefix}`)[1] ?? '0')

/**
 * Starts a server without persistence.
 * @param {Resources} scope
 */
export async function startRedis(scope, { args = [] } = {}) {
  const { bin } = await findRedis()
  const port = await freePort()
  const { pid } = await scope.start(redisServer(bin, scope.temporaryFolder(), { port, args }))
  const url = `redis://127.0.0.1:${port}`
  const client = new Redis(url, { retryStrategy: () => 20, maxRetriesPerRequest: 1000 })
  client.on('error', () => {})
  scope.defer(() => client.disconnect())
  await client.ping()
  return {
    pid,
    port,
    url,
    client,
    target: async () => ({ url }),
    pids: async () => [pid],
    async usage(sends = []) {
      const info = await client.info('commandstats', 'cpu')
      const calls = [...CLIENT_COMMANDS, ...sends].map((name) =>
        field(info, `cmdstat_${name}:calls=`),
      )
      const all = [...info.matchAll(/^cmdstat_\S+:calls=(\d+)/gm)].map(([, count]) => Number(count))
      return {
        commands: sum(calls),
        executed: sum(all) - field(info, 'cmdstat_info:calls='),
        cpuUs: (field(info, 'used_cpu_user:') + field(info, 'used_cpu_sys:')) * 1e6,
      }
    },
    logBytes: async () => field(await client.info('persistence'), 'aof_current_size:'),
    async footprint() {
      const info = await client.info('memory', 'clients')
      return {
        bytes: field(info, 'used_memory:'),
        connections: field(info, 'connected_clients:') - 1,
      }
    },
  }
}

/**
 * Starts a server behind HAProxy, which is pinned to the server's core.
 * @param {Resources} scope
 * @returns {Promise<import('./backends.mjs').Backend>}
 */
export async function startProxiedRedis(scope) {
  const server = await startRedis(scope)
  const { bin } = await obtain('haproxy')
  const proxy = await scope.start(await haproxyServer(bin, scope.temporaryFolder(), server.port))
  return {
    ...server,
    target: async () => ({ url: `redis://127.0.0.1:${proxy.port}`, directUrl: server.url }),
    pids: async () => [server.pid, proxy.pid],
  }
}

/** @param {Resources} scope */
export async function startQuorum(scope, { size = 3 } = {}) {
  const nodes = await Promise.all(Array.from({ length: size }, () => startRedis(scope)))
  return combine(nodes, `quorum:${nodes.map(({ url }) => url).join(',')}`)
}

/**
 * Starts three primaries with a third of the hash slots each.
 * @param {Resources} scope
 */
export async function startCluster(scope) {
  const nodes = []
  const firstSlot = (shard) => Math.round((shard * SLOTS) / 3)
  for (const shard of [0, 1, 2]) {
    const busPort = await freePort()
    const node = await startRedis(scope, {
      args: ['--cluster-enabled', 'yes', '--cluster-port', String(busPort)],
    })
    await node.client.cluster('SET-CONFIG-EPOCH', shard + 1)
    await node.client.cluster('ADDSLOTSRANGE', firstSlot(shard), firstSlot(shard + 1) - 1)
    for (const { client } of nodes) await client.cluster('MEET', '127.0.0.1', node.port, busPort)
    nodes.push(node)
  }
  for (const { client } of nodes) {
    const isUp = async () => (await client.cluster('INFO')).includes('state:ok')
    await until(isUp, { what: 'the Cluster', timeoutMs: 30_000, everyMs: 25 })
  }
  return combine(nodes, `redis+cluster://127.0.0.1:${nodes[0].port}`)
}

/** @returns {import('./backends.mjs').Backend & { nodes: object[] }} */
function combine(nodes, url) {
  const total = async (read) => {
    const parts = await Promise.all(nodes.map(read))
    return Object.fromEntries(
      Object.keys(parts[0]).map((key) => [key, sum(parts.map((part) => part[key]))]),
    )
  }
  return {
    nodes,
    target: async () => ({ url, nodeUrls: nodes.map((node) => node.url) }),
    pids: async () => nodes.map(({ pid }) => pid),
    usage: (sends) => total((node) => node.usage(sends)),
    footprint: () => total((node) => node.footprint()),
  }
}

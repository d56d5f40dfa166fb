import { startCluster } from '../../../support/servers/cluster.ts'
import type { RunningServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import { now } from '../history.ts'
import type { StartTopology } from '../topology.ts'
import {
  asPrimary,
  asReplica,
  CLIENTS,
  common,
  drawSettings,
  isPrimary,
  linkToEach,
  REMOTE_HOST,
  SLOW,
  startPeerProxy,
  untilLinked,
} from './redis-common.ts'

const NODE_TIMEOUT_MS = 20_000

const AS_REMOTE = [
  '--cluster-announce-hostname',
  REMOTE_HOST,
  '--cluster-preferred-endpoint-type',
  'hostname',
]

/** The node ID in the header of a message on the Cluster bus. */
const senderOf = (message: Buffer): string => message.toString('latin1', 40, 80)

/** Three shards with one replica each. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random, { confirm: 0.3 })
  const proxies = await Promise.all(
    Array.from({ length: 6 }, async () => ({
      data: await startPeerProxy(),
      bus: await startPeerProxy(),
    })),
  )
  const allProxies = proxies.flatMap(({ data, bus }) => [data, bus])
  const cluster = await startCluster({
    ...settings,
    // A node must not leave its shard, or another shard would have no replica.
    args: [...settings.args, ...AS_REMOTE, '--cluster-allow-replica-migration', 'no'],
    replicas: 1,
    proxies,
    // Longer than every other fault, so that only `promote` and `split` cause a failover.
    nodeTimeoutMs: NODE_TIMEOUT_MS,
  })
  const servers = cluster.nodes.map(({ server }) => server)
  // Until a node has heard from another, it announces that node without a host.
  const knowsHosts = async (server: RunningServer): Promise<boolean> =>
    (await server.cli('cluster', 'nodes')).split(`,${REMOTE_HOST}`).length > servers.length
  for (const server of servers) await until(() => knowsHosts(server), { what: 'hosts', ...SLOW })
  const url = `redis+cluster://${cluster.addresses.map(({ port }) => `${REMOTE_HOST}:${port}`).join()}`
  // Most faults hit the same shard, so that they meet.
  const favorite = random.integer(0, 2)
  const shard: NonNullable<Awaited<ReturnType<StartTopology>>['redis']> = async (draw) => {
    const index = draw.chance(0.7) ? favorite : draw.integer(0, 2)
    const primaries = (await cluster.primaries()).map(({ server }) => server)
    return draw.pick(primaries.filter((server) => servers.indexOf(server) % 3 === index))
  }
  const untilDemoted = (server: RunningServer): Promise<boolean> =>
    until(async () => !(await isPrimary(server)), { what: 'the demotion', ...SLOW })
  return {
    ...common(settings, () => servers),
    ...linkToEach(url, settings, cluster.nodes),
    clients: CLIENTS,
    url,
    cluster,
    reconnectsSlowly: true,
    redis: shard,
    primary: async (draw) => asPrimary(await shard(draw), settings, []),
    async replica(draw) {
      const primary = await shard(draw)
      const replica = servers[(servers.indexOf(primary) + 3) % 6]!
      return asReplica({ primary, replica }, settings, async () => {
        const hasTakenOver = async (): Promise<boolean> => {
          await replica.call('cluster', 'failover', 'takeover').catch(() => {})
          const primaries = await cluster.primaries()
          return (await isPrimary(replica)) && primaries.some(({ server }) => server === replica)
        }
        await until(hasTakenOver, { what: 'the takeover', ...SLOW, everyMs: 200 })
        await primary.start()
        await untilDemoted(primary)
      })
    },
    async split(draw) {
      const primary = await shard(draw)
      const link = servers.indexOf(primary)
      const replica = servers[(link + 3) % 6]!
      await untilLinked(replica)
      return {
        primary,
        replica,
        settings,
        link,
        cut() {
          const { id } = cluster.nodes[link]!
          for (const { bus } of proxies)
            bus.blackHole('requests', ({ raw }) => senderOf(raw) === id)
          proxies[link]!.bus.blackHole('both')
          proxies[link]!.data.blackHole('both')
        },
        async promoted() {
          // An election ends about when the old primary stops. An operator need not wait for it.
          const takeoverAt = now() + (draw.chance(0.25) ? 2 * NODE_TIMEOUT_MS : 0)
          const isPromoted = async (): Promise<boolean> => {
            if (await isPrimary(replica)) return true
            if (now() >= takeoverAt) await replica.call('cluster', 'failover', 'takeover')
            return false
          }
          await until(isPromoted, { what: 'the promotion', ...SLOW, everyMs: 200 })
        },
        async heal() {
          for (const proxy of allProxies) proxy.heal({ stuck: 'drop' })
          if (await isPrimary(replica)) {
            await untilDemoted(primary)
            await untilLinked(primary)
          }
          await cluster.waitUntilHealthy()
        },
      }
    },
    async repair() {
      for (const server of servers) if (!server.running) await server.start()
      await cluster.waitUntilHealthy()
      for (const server of servers) if (!(await isPrimary(server))) await untilLinked(server)
    },
    async stop() {
      await cluster.stop()
      await Promise.all(allProxies.map((proxy) => proxy.stop()))
    },
  }
}

import { startCluster } from '../../../support/cluster.ts'
import { until } from '../../../support/until.ts'
import type { StartTopology } from '../topology.ts'
import {
  asPrimary,
  asReplica,
  CLIENTS,
  common,
  drawSettings,
  isPrimary,
  SLOW,
  untilLinked,
} from './redis-common.ts'

/** Three shards with one replica each. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random)
  const cluster = await startCluster({
    ...settings,
    // A node must not leave its shard, or another shard would have no replica.
    args: [...settings.args, '--cluster-allow-replica-migration', 'no'],
    replicas: 1,
    // Longer than every other fault, so that only `promote` causes a failover.
    nodeTimeoutMs: 20_000,
  })
  const servers = cluster.nodes.map(({ server }) => server)
  const url = `redis+cluster://${servers.map(({ host, port }) => `${host}:${port}`).join()}`
  // Most faults hit the same shard, so that they meet.
  const favorite = random.integer(0, 2)
  const shard: NonNullable<Awaited<ReturnType<StartTopology>>['redis']> = async (draw) => {
    const index = draw.chance(0.7) ? favorite : draw.integer(0, 2)
    const primaries = (await cluster.primaries()).map(({ server }) => server)
    return draw.pick(primaries.filter((server) => servers.indexOf(server) % 3 === index))
  }
  return {
    ...common(settings, () => servers),
    clients: CLIENTS,
    url,
    cluster,
    reconnectsSlowly: true,
    connect: async () => ({ url, links: [] }),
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
        await until(async () => !(await isPrimary(primary)), { what: 'the demotion', ...SLOW })
      })
    },
    async repair() {
      for (const server of servers) if (!server.running) await server.start()
      await cluster.waitUntilHealthy()
      for (const server of servers) if (!(await isPrimary(server))) await untilLinked(server)
    },
    stop: () => cluster.stop(),
  }
}

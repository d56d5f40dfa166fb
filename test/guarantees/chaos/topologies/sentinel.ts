import { startSentinel } from '../../../support/sentinel.ts'
import type { RunningServer } from '../../../support/servers.ts'
import type { StartTopology } from '../topology.ts'
import { asPrimary, asReplica, common, drawSettings } from './redis-common.ts'

/** A primary, a replica and three Sentinels. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random)
  const sentinel = await startSentinel({
    ...settings,
    replicas: 1,
    // Longer than every other fault, so that only `promote` causes a failover.
    downAfterMs: 8000,
    sentinelLines: ['sentinel failover-timeout holdfast 5000'],
  })
  const { servers } = sentinel
  const hosts = sentinel.addresses.map(({ host, port }) => `${host}:${port}`)
  const url = `redis+sentinel://${hosts.join()}/${sentinel.name}`
  const restart = async (server: RunningServer): Promise<void> => {
    const { host, port } = await sentinel.primary()
    const role = port === server.port ? ['no', 'one'] : [host, String(port)]
    if (!server.running) await server.start({ args: ['--replicaof', ...role] })
  }
  return {
    ...common(settings, () => servers),
    clients: ['url'],
    url,
    reconnectsSlowly: true,
    connect: async () => ({ url, links: [] }),
    redis: () => sentinel.primary(),
    primary: async () => asPrimary(await sentinel.primary(), settings),
    async replica() {
      const primary = await sentinel.primary()
      const replica = servers.find((server) => server !== primary)!
      return asReplica({ primary, replica }, settings, async () => {
        // Sentinel does not promote a replica that it has not seen linked since its start.
        try {
          await sentinel.promoted(primary, 25_000)
        } finally {
          await restart(primary)
        }
      })
    },
    async repair() {
      for (const server of servers) await restart(server)
      await sentinel.waitUntilHealthy()
    },
    stop: () => sentinel.stop(),
  }
}

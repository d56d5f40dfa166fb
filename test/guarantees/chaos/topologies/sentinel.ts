import type { Proxy } from '../../../support/network/proxy.ts'
import { startSentinel } from '../../../support/servers/sentinel.ts'
import type { RunningServer } from '../../../support/servers/servers.ts'
import type { StartTopology } from '../topology.ts'
import {
  asPrimary,
  asReplica,
  common,
  drawSettings,
  linkToEach,
  SLOW,
  startPeerProxy,
} from './redis-common.ts'

/** A primary, a replica and three Sentinels. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random, { confirm: 0.6 })
  const proxies = await Promise.all([0, 1].map(startPeerProxy))
  const sentinel = await startSentinel({
    ...settings,
    replicas: 1,
    proxies,
    // Longer than every other fault, so that only `promote` and `split` cause a failover.
    downAfterMs: 8000,
    sentinelLines: ['sentinel failover-timeout holdfast 5000'],
  })
  const { servers } = sentinel
  const hosts = sentinel.addresses.map(({ host, port }) => `${host}:${port}`)
  const url = `redis+sentinel://${hosts.join()}/${sentinel.name}`
  const proxyOf = (server: RunningServer): Proxy => proxies[servers.indexOf(server)]!
  const restart = async (server: RunningServer): Promise<void> => {
    const primary = await sentinel.primary()
    const { host, port } = proxyOf(primary)
    const role = primary === server ? ['no', 'one'] : [host, String(port)]
    if (!server.running) await server.start({ args: ['--replicaof', ...role] })
  }
  const base = common(settings, () => servers)
  return {
    ...base,
    ...linkToEach(url, settings, [
      ...servers.map((server) => ({ port: proxyOf(server).port, server })),
      ...sentinel.sentinels.map((server) => ({ port: server.port, server })),
    ]),
    options: { ...base.options, ...(random.chance(0.5) && { singleServer: true }) },
    clients: ['url'],
    url,
    reconnectsSlowly: true,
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
    async split() {
      const primary = await sentinel.waitUntilHealthy()
      return {
        primary,
        replica: servers.find((server) => server !== primary)!,
        settings,
        link: servers.indexOf(primary),
        // A primary opens no connection of its own.
        cut: () => proxyOf(primary).blackHole('both'),
        promoted: () => sentinel.promoted(primary, SLOW.timeoutMs),
        heal() {
          proxyOf(primary).heal({ stuck: 'drop' })
          return sentinel.waitUntilHealthy()
        },
      }
    },
    async repair() {
      for (const server of servers) await restart(server)
      await sentinel.waitUntilHealthy()
    },
    async stop() {
      await sentinel.stop()
      await Promise.all(proxies.map((proxy) => proxy.stop()))
    },
  }
}

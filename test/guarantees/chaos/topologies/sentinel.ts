import type { Proxy } from '../../../support/network/proxy.ts'
import { type RunningSentinel, startSentinel } from '../../../support/servers/sentinel.ts'
import type { RunningServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import type { StartTopology } from '../topology.ts'
import {
  asPrimary,
  asReplica,
  common,
  drawSettings,
  linkToEach,
  REMOTE_HOST,
  SLOW,
  startPeerProxy,
} from './redis-common.ts'

/** Longer than every other fault, so that only `promote` and `split` cause a failover. */
const DOWN_AFTER_MS = 8000

/** Makes the Sentinels announce both servers as `REMOTE_HOST`. */
async function monitorAsRemote({ name, sentinels }: RunningSentinel, port: number): Promise<void> {
  for (const each of sentinels) {
    await each.call('sentinel', 'remove', name)
    await each.call('sentinel', 'config', 'set', 'resolve-hostnames', 'yes')
    await each.call('sentinel', 'config', 'set', 'announce-hostnames', 'yes')
    await each.call('sentinel', 'monitor', name, REMOTE_HOST, port, 2)
    await each.call('sentinel', 'set', name, 'down-after-milliseconds', DOWN_AFTER_MS)
    await each.call('sentinel', 'set', name, 'failover-timeout', 5000)
  }
  for (const each of sentinels) {
    const isReady = async (): Promise<boolean> =>
      (await each.cli('info', 'sentinel')).includes(`${REMOTE_HOST}:${port},slaves=1,sentinels=3`)
    await until(isReady, { what: 'the Sentinels to discover each other', ...SLOW })
  }
}

/** A primary, a replica and three Sentinels. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random, { confirm: 0.3 })
  const proxies = await Promise.all([0, 1].map(startPeerProxy))
  const sentinel = await startSentinel({
    ...settings,
    args: [...settings.args, '--replica-announce-ip', REMOTE_HOST],
    replicas: 1,
    proxies,
    downAfterMs: DOWN_AFTER_MS,
  })
  await monitorAsRemote(sentinel, proxies[0]!.port)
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
  return {
    ...common(settings, () => servers),
    ...linkToEach(url, settings, [
      ...servers.map((server) => ({ port: proxyOf(server).port, server })),
      ...sentinel.sentinels.map((server) => ({ port: server.port, server })),
    ]),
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

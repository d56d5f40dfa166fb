import { startHaproxy } from '../../../support/servers/proxies.ts'
import { type RunningServer, startReplica, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'
import type { StartTopology } from '../topology.ts'
import {
  AS_PRIMARY,
  asPrimary,
  asReplica,
  CLIENTS,
  common,
  drawSettings,
  linkTo,
  SLOW,
  untilLinked,
} from './redis-common.ts'

/** A real HAProxy and default options. Its server changes to a replica, or to an empty one. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random, { modes: ['default'] })
  let primary = await startServer(settings)
  let replica = await startReplica(primary, settings)
  const haproxy = await startHaproxy(primary.port)
  const servers = (): RunningServer[] => [primary, replica]
  const stopServers = (): Promise<unknown> => Promise.all(servers().map((each) => each.stop()))
  const follow = async (): Promise<void> => {
    const args = ['--replicaof', primary.host, String(primary.port)]
    if (!replica.running) await replica.start({ args })
  }
  return {
    ...common(settings, servers),
    ...linkTo(haproxy),
    clients: CLIENTS,
    url: `redis://127.0.0.1:${haproxy.port}`,
    redis: async () => primary,
    primary: async () => asPrimary(primary, settings),
    async replica() {
      return asReplica({ primary, replica }, settings, async () => {
        await until(() => replica.call('replicaof', 'no', 'one'), { what: 'promotion', ...SLOW })
        ;[primary, replica] = [replica, primary]
        await haproxy.retarget(primary.port)
        await follow()
      })
    },
    replacement: {
      breaks: settings.lossBreaks,
      async install(onStopped) {
        await stopServers()
        onStopped()
        primary = await startServer(settings)
        await haproxy.retarget(primary.port)
        replica = await startReplica(primary, settings)
      },
    },
    async repair() {
      if (!primary.running) await primary.start({ args: AS_PRIMARY })
      await follow()
      await untilLinked(replica)
    },
    async stop() {
      await haproxy[Symbol.asyncDispose]()
      await stopServers()
    },
  }
}

import { startProxy } from '../../../support/network/proxy.ts'
import { startServer } from '../../../support/servers/servers.ts'
import type { StartTopology } from '../topology.ts'
import { ALL_VERSIONS, asPrimary, common, drawSettings, remoteUrl } from './redis-common.ts'

const urlOf = (nodes: readonly { port: number }[]): string =>
  `quorum:${nodes.map(remoteUrl).join()}`

/** Three independent servers. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random, { versions: ALL_VERSIONS, durable: 0.4 })
  const servers = await Promise.all([0, 1, 2].map(() => startServer(settings)))
  return {
    ...common(settings, () => servers),
    features: [],
    clients: ['url'],
    url: urlOf(servers),
    network: true,
    resp: true,
    async connect() {
      const links = await Promise.all(servers.map(({ port }) => startProxy({ targetPort: port })))
      return { url: urlOf(links), links }
    },
    standalone: settings,
    redis: async (draw) => draw.pick(servers),
    primary: async (draw) => asPrimary(draw.pick(servers), settings),
    async repair() {
      for (const server of servers) if (!server.running) await server.start()
    },
    stop: async () => void (await Promise.all(servers.map((server) => server.stop()))),
  }
}

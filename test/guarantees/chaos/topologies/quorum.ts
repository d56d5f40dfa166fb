import { startProxy } from '../../../support/network/proxy.ts'
import { startServer } from '../../../support/servers/servers.ts'
import type { StartTopology } from '../topology.ts'
import { asPrimary, common, drawSettings } from './redis-common.ts'

const urlOf = (nodes: readonly { url: string }[]): string =>
  `quorum:${nodes.map(({ url }) => url).join()}`

/** Three independent servers. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random, { protect: 0, durable: 0.75 })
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

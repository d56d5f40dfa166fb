import { startProxy } from '../../../support/network/proxy.ts'
import { startServer } from '../../../support/servers/servers.ts'
import { SetClock } from '../clock-shim.ts'
import type { StartTopology } from '../topology.ts'
import { ALL_VERSIONS, asPrimary, CLIENTS, common, drawSettings, linkTo } from './redis-common.ts'

/** One server behind an address, and empty ones that replace it. */
export const start: StartTopology = async (random, folder) => {
  const settings = drawSettings(random, { versions: ALL_VERSIONS })
  const clock = new SetClock(folder, 'server')
  const options = { ...settings, environment: await clock.environment() }
  // By default, a replacement must start after the old server has stopped.
  const hasSpares = settings.mode !== 'default'
  const spares = hasSpares ? await Promise.all([0, 1, 2].map(() => startServer(options))) : []
  let server = await startServer(options)
  const address = await startProxy({ targetPort: server.port, opaque: true })
  return {
    ...common(settings, () => [server]),
    ...linkTo(address),
    clients: CLIENTS,
    url: address.url,
    clock,
    standalone: settings,
    redis: async () => server,
    primary: async () => asPrimary(server, settings),
    replacement: {
      breaks: settings.lossBreaks,
      async install(onStopped) {
        await server.stop()
        onStopped()
        server = spares.shift() ?? (await startServer(options))
        address.retarget(server.port)
        if (hasSpares) spares.push(await startServer(options))
      },
    },
    repair: async () => void (server.running || (await server.start())),
    stop: async () =>
      void (await Promise.all([address, server, ...spares].map((each) => each.stop()))),
  }
}

import { startProxy } from '../../../support/network/proxy.ts'
import { startServer } from '../../../support/servers/servers.ts'
import { SetClock } from '../clock-shim.ts'
import type { StartTopology } from '../topology.ts'
import { asPrimary, CLIENTS, common, drawSettings, linkTo } from './redis-common.ts'

/** One server behind an address, and empty ones that are ready to replace it. */
export const start: StartTopology = async (random, folder) => {
  const settings = drawSettings(random)
  const clock = new SetClock(folder, 'server')
  const options = { ...settings, environment: await clock.environment() }
  const spares = await Promise.all([0, 1, 2].map(() => startServer(options)))
  let server = await startServer(options)
  const address = await startProxy({ targetPort: server.port, opaque: true })
  const base = common(settings, () => [server])
  return {
    ...base,
    ...linkTo(address),
    options: { ...base.options, ...(random.chance(0.5) && { singleServer: true }) },
    clients: CLIENTS,
    url: address.url,
    clock,
    standalone: settings,
    redis: async () => server,
    primary: async () => asPrimary(server, settings),
    async replace(onStopped) {
      await server.stop()
      onStopped()
      server = spares.shift()!
      address.retarget(server.port)
      spares.push(await startServer(options))
    },
    repair: async () => void (server.running || (await server.start())),
    stop: async () =>
      void (await Promise.all([address, server, ...spares].map((each) => each.stop()))),
  }
}

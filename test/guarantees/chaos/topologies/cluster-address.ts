import { startPair } from '../../../support/servers/roles.ts'
import type { StartTopology } from '../topology.ts'
import { CLIENTS, common, drawSettings, linkToEach } from './redis-common.ts'

/** A Cluster of one shard whose two nodes share an address. Its roles change only by plan. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random)
  const pair = await startPair({ ...settings, cluster: true })
  return {
    ...common(settings, () => pair.servers),
    ...linkToEach(pair.url, settings, [{ port: pair.front.port, server: pair.front }]),
    clients: CLIENTS,
    url: pair.url,
    pair,
    repair: () => pair.restore(),
    stop: () => pair.stop(),
  }
}

import { startPair } from '../../../support/roles.ts'
import type { StartTopology } from '../topology.ts'
import { CLIENTS, common, drawSettings } from './redis-common.ts'

/** A Cluster of one shard whose two nodes share an address. Its roles change only by plan. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random, { protect: 0.3 })
  const pair = await startPair({ ...settings, cluster: true })
  return {
    ...common(settings, () => pair.servers),
    clients: CLIENTS,
    url: pair.url,
    pair,
    connect: async () => ({ url: pair.url, links: [] }),
    repair: () => pair.restore(),
    stop: () => pair.stop(),
  }
}

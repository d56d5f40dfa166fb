import { startPair } from '../../../support/servers/roles.ts'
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
} from './redis-common.ts'

/** A primary and its replica behind one address, as a managed service has them. */
export const start: StartTopology = async (random) => {
  const settings = drawSettings(random)
  const pair = await startPair(settings)
  const follow = async (): Promise<void> => {
    const args = ['--replicaof', pair.primary.host, String(pair.primary.port)]
    if (!pair.replica.running) await pair.replica.start({ args })
  }
  return {
    ...common(settings, () => pair.servers),
    ...linkTo(pair.front),
    clients: CLIENTS,
    url: pair.url,
    pair,
    redis: async () => pair.primary,
    primary: async () => asPrimary(pair.primary, settings),
    async replica() {
      const { primary, replica } = pair
      return asReplica({ primary, replica }, settings, async () => {
        await until(() => replica.call('replicaof', 'no', 'one'), { what: 'promotion', ...SLOW })
        pair.routeTo(replica)
        await follow()
      })
    },
    async repair() {
      if (!pair.primary.running) await pair.primary.start({ args: AS_PRIMARY })
      await follow()
      await pair.restore()
    },
    stop: () => pair.stop(),
  }
}

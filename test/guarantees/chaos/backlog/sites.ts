/** The servers of a backlog, and how each loses data. */
import { startServer } from '../../../support/servers/servers.ts'
import type { Scenario } from '../../backlog/script.ts'
import type { World } from '../../backlog/world.ts'
import { PostgresServers } from '../topologies/postgres-servers.ts'

export interface Site extends AsyncDisposable, Pick<World, 'snapshot' | 'loseData'> {
  readonly url: string
  readonly loss: Scenario['loss']
  /** Whether a recovery pause follows the loss. */
  readonly pauses: boolean
}

async function redis(loss: Site['loss'], pauses: boolean): Promise<Site> {
  const server = await startServer()
  return {
    url: pauses ? server.url : `${server.url}?afterFailover=grant`,
    loss,
    pauses,
    snapshot: async () => void (await server.call('save')),
    async loseData() {
      await server.kill()
      await server.start()
    },
    [Symbol.asyncDispose]: () => server.stop(),
  }
}

async function postgres(loss: 'none' | 'stale'): Promise<Site> {
  const servers = await PostgresServers.start(['wal_keep_size=512MB'])
  if (loss === 'stale') await servers.restoreStandby()
  return {
    url: Object.assign(new URL(servers.primary.url), { port: servers.address.port }).href,
    loss,
    pauses: true,
    snapshot: () => servers.stopStandby(),
    loseData: () => servers.promote(() => {}),
    [Symbol.asyncDispose]: () => servers.stop(),
  }
}

export const sites: Readonly<Record<string, () => Promise<Site>>> = {
  'redis-empty': () => redis('empty', false),
  'redis-paused': () => redis('empty', true),
  'redis-drain': () => redis('drain', false),
  'redis-snapshot': () => redis('stale', false),
  postgres: () => postgres('none'),
  'postgres-failover': () => postgres('stale'),
}

import { startMongodb } from './mongodb.mjs'
import { startMysql } from './mysql.mjs'
import { startPostgres } from './postgres.mjs'
import { startCluster, startQuorum, startRedis } from './redis.mjs'
import { Resources } from './resources.mjs'
import { startSqlite } from './sqlite.mjs'

/**
 * @typedef {object} Backend The servers or files that store a scenario's locks.
 * @property {() => Promise<{ url: string, nodeUrls?: string[] }>} target Connection options for one more contender.
 * @property {() => Promise<number[]>} [pids]
 * @property {(sends?: string[]) => Promise<{ commands: number, executed?: number, cpuUs?: number }>} [usage]
 *   Totals. `executed` includes the commands that Redis scripts call, except for `INFO`.
 * @property {(target: object) => Promise<number>} [logBytes] The total written to the log.
 * @property {(target: object) => Promise<{ bytes: number, connections?: number }>} [footprint]
 * @property {(target: object) => Promise<unknown>} [compact] Frees the space of deleted rows.
 */

/**
 * Puts a backend's servers behind relays that delay each reply.
 * @param {Resources} scope
 * @param {Backend} backend
 * @param {number} roundTripMs
 * @returns {Backend}
 */
export function atDistance(scope, backend, roundTripMs) {
  /** @type {import('../../scripts/servers/relay.mjs').Profile} */
  const delay = ({ toClient }) => ({
    fromServer: (bytes) => void setTimeout(toClient, roundTripMs, bytes),
  })
  return {
    ...backend,
    async target() {
      const target = await backend.target()
      let { url } = target
      for (const node of target.nodeUrls ?? [url]) {
        url = url.replace(node, (await scope.relay(node, delay)).url)
      }
      return { url }
    },
  }
}

/** These servers take seconds to start, so consecutive scenarios share one. */
export const SHARED_SERVERS = ['mysql', 'mariadb', 'mongodb']

/** @type {{ scope: Resources, backend: Promise<Backend> } | undefined} */
let running

/** @param {(scope: Resources) => Promise<Backend>} start */
const shared = (start) => () => {
  const scope = new Resources()
  running ??= { scope, backend: start(scope) }
  return running.backend
}

export async function stopSharedServer() {
  const scope = running?.scope
  running = undefined
  await scope?.close()
}

/** @type {Record<string, { label: string, start: (scope, options?) => Promise<Backend> }>} */
export const backends = {
  redis: { label: 'Redis', start: startRedis },
  cluster: { label: 'Redis Cluster', start: startCluster },
  quorum: { label: 'Quorum of 3', start: startQuorum },
  postgres: { label: 'PostgreSQL', start: startPostgres },
  sqlite: { label: 'SQLite', start: startSqlite },
  mysql: { label: 'MySQL', start: shared((scope) => startMysql(scope, 'mysql')) },
  mariadb: { label: 'MariaDB', start: shared((scope) => startMysql(scope, 'mariadb')) },
  mongodb: { label: 'MongoDB', start: shared(startMongodb) },
  memory: { label: 'Memory', start: async () => ({ target: async () => ({ url: 'memory:' }) }) },
}

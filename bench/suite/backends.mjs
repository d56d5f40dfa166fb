import { startPostgres } from './postgres.mjs'
import { startCluster, startQuorum, startRedis } from './redis.mjs'
import { startSqlite } from './sqlite.mjs'

/**
 * @typedef {object} Backend The servers or files that store a scenario's locks.
 * @property {() => Promise<{ url: string }>} target Connection options for one more contender.
 * @property {() => Promise<number[]>} [pids]
 * @property {(sends?: string[]) => Promise<{ commands: number, cpuUs: number }>} [usage] Totals.
 * @property {(target: object) => Promise<{ bytes: number, connections?: number }>} [footprint]
 * @property {(target: object) => Promise<unknown>} [compact] Frees the space of deleted rows.
 */

/** @type {Record<string, { label: string, start: (scope, options?) => Promise<Backend> }>} */
export const backends = {
  redis: { label: 'Redis', start: startRedis },
  cluster: { label: 'Redis Cluster', start: startCluster },
  quorum: { label: 'Quorum of 3', start: startQuorum },
  postgres: { label: 'PostgreSQL', start: startPostgres },
  sqlite: { label: 'SQLite', start: startSqlite },
  memory: { label: 'Memory', start: async () => ({ target: async () => ({ url: 'memory:' }) }) },
}

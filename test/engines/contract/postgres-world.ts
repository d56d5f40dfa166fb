import { postgres } from 'holdfast/postgres'
import type { ContractEnvironment } from 'holdfast/testing'
import pg from 'pg'
import { realWorld } from './real-world.ts'

/** Engines on one pool, which share Holdfast's connections and its listener. */
export function postgresWorlds(
  url: string,
  direct?: string | false,
): { start(): Promise<ContractEnvironment>; end(): Promise<void> } {
  const pool = new pg.Pool({ connectionString: url, max: 8 })
  // A busy machine may keep many calls at once waiting for the pool.
  const options = { commandTimeoutMs: 10_000, ...(direct === undefined ? {} : { direct }) }
  return {
    start: async () => realWorld(() => postgres(pool, options)),
    end: () => pool.end(),
  }
}

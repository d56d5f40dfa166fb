import type { Engine } from 'holdfast'
import { connectMysql } from 'holdfast/mysql'
import { type ContractEnvironment, engineContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { KIT_GUARANTEES } from '../../../src/engines/shared/guarantees.ts'
import { systemClock } from '../../../src/system/clock.ts'
import { type MysqlOptions, type RunningMysql, startMysql } from '../../support/mysql.ts'
import { withLostReplies } from './memory-world.ts'
import { realTime } from './real-time.ts'

/** Engines with their own connections to one database. */
export function mysqlWorld(url: string): ContractEnvironment {
  const engines: Engine[] = []
  const losing = new Set<Engine>()
  return {
    ...realTime(systemClock),
    async engine() {
      const options = { commandTimeoutMs: 10_000, connectTimeoutMs: 30_000 }
      const engine = withLostReplies(await connectMysql(url, options), losing)
      engines.push(engine)
      return engine
    },
    async loseReply(engine) {
      losing.add(engine)
    },
    async stop() {
      await Promise.all(engines.map((engine) => engine.close()))
    },
  }
}

/** Declares the contract suite for one server. */
export function mysqlContract(options: MysqlOptions): void {
  let server: RunningMysql
  beforeAll(async () => {
    server = await startMysql(options)
  })
  afterAll(() => server[Symbol.asyncDispose]())

  // The tests spend most of their time waiting, so they run concurrently.
  engineContract({
    records: true,
    guarantees: KIT_GUARANTEES,
    describe,
    it: it.concurrent,
    name: 'mysql',
    start: async () => mysqlWorld(server.url),
  })
}

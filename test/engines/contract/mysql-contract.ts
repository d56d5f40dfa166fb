import { connectMysql } from 'holdfast/mysql'
import { engineContract, storeContract } from 'holdfast/testing'
import { afterAll, beforeAll, describe, it } from 'vitest'
import { createStore } from '../../../src/engines/mysql/create.ts'
import { KIT_GUARANTEES } from '../../../src/engines/shared/guarantees.ts'
import { type MysqlOptions, type RunningMysql, startMysql } from '../../support/servers/mysql.ts'
import { realWorld } from './real-world.ts'

/** Declares the contract suite for one server. */
export function mysqlContract(options: MysqlOptions): void {
  let server: RunningMysql
  beforeAll(async () => {
    server = await startMysql(options)
  })
  afterAll(() => server[Symbol.asyncDispose]())

  storeContract({
    describe,
    it: it.concurrent,
    name: 'mysql',
    open: () => createStore(server.url, { commandTimeoutMs: 10_000, connectTimeoutMs: 30_000 })[0],
  })

  // The tests spend most of their time waiting, so they run concurrently.
  engineContract({
    records: true,
    guarantees: KIT_GUARANTEES,
    describe,
    it: it.concurrent,
    name: 'mysql',
    start: async () =>
      realWorld(() =>
        connectMysql(server.url, { commandTimeoutMs: 10_000, connectTimeoutMs: 30_000 }),
      ),
  })
}

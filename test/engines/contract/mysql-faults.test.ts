import { mysql } from 'holdfast/mysql'
import type { ContractEnvironment } from 'holdfast/testing'
import { afterAll, beforeAll, describe } from 'vitest'
import { type RunningMysql, startMysql } from '../../support/servers/mysql.ts'
import { faultContract, networkWorld } from './faults.ts'

type Flavor = RunningMysql['flavor']

const TIMEOUTS = { commandTimeoutMs: 10_000, connectTimeoutMs: 30_000 }

const open = ([port]: readonly number[]) =>
  mysql(`mysql://holdfast@127.0.0.1:${port}/app`, TIMEOUTS)

async function withReplica(flavor: Flavor): Promise<ContractEnvironment> {
  const primary = await startMysql({ flavor })
  const replica = await primary.startReplica()
  const ports = [primary.port]
  return networkWorld({
    ports,
    open,
    async isolatePrimary() {
      await replica.catchUp(primary)
      await replica.query('STOP REPLICA')
      return async () => {
        await primary.kill()
        await replica.promote()
        ports[0] = replica.port
      }
    },
    stop: () => Promise.all([primary, replica].map((one) => one[Symbol.asyncDispose]())),
  })
}

function faultsOn(flavor: Flavor): void {
  let server: RunningMysql
  beforeAll(async () => {
    server = await startMysql({ flavor })
  })
  afterAll(() => server[Symbol.asyncDispose]())

  faultContract({
    name: 'one server',
    faults: ['freezingEngine', 'distantEngine'],
    start: async () => networkWorld({ ports: [server.port], open }),
  })

  faultContract({
    name: 'a primary with an asynchronous replica',
    faults: ['isolatePrimary'],
    start: () => withReplica(flavor),
  })
}

describe('MySQL', { tags: ['mysql'] }, () => faultsOn('mysql'))

describe('MariaDB', { tags: ['mariadb', 'full'] }, () => faultsOn('mariadb'))

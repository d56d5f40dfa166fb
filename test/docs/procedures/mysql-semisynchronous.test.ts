// @module-tag full
import { describe, expect, it } from 'vitest'
import type { RunningMysql } from '../../support/servers/mysql.ts'
import {
  addOrder,
  adviceOn,
  expectWrite,
  on,
  restart,
  run,
  runOnce,
  save,
  start,
  untilShown,
} from './mysql-servers.ts'
import { type Action, follow, linkIn, stepsOf } from './procedure.ts'

const ENABLING = 'docs/engines/mysql.md#enabling-semisynchronous-replication'
const SWITCHING = 'docs/engines/mysql.md#switching-a-semisynchronous-primary'
const CLIENTS = "SHOW GLOBAL STATUS LIKE 'Rpl_semi_sync_source_clients'"

/** Half of the default retry interval. */
const RECONNECT_MS = 30_000

async function installPlugins(server: RunningMysql, block: string): Promise<void> {
  if (server.flavor === 'mariadb') return
  const installed = (await server.query('SHOW PLUGINS')).map((row) => row['Name'])
  for (const line of block.split('\n')) {
    if (!installed.includes(line.split(' ')[2])) await server.query(line)
  }
}

function retryEverySecond(...replicas: RunningMysql[]): Action {
  return async (forMysql, forMariadb, option) => {
    for (const server of replicas) {
      await run(server, server.flavor === 'mariadb' ? forMariadb : forMysql)
      if (server.flavor === 'mariadb') await save(server, option)
    }
  }
}

function repeatStep4(...replicas: RunningMysql[]): Action {
  return () => retryEverySecond(...replicas)(...(stepsOf(ENABLING)[3] ?? []))
}

function enable(primary: RunningMysql, ...replicas: RunningMysql[]): Promise<void> {
  const all = [primary, ...replicas]
  return follow(ENABLING, [
    (block) => Promise.all(all.map((server) => installPlugins(server, block))),
    on(...all),
    on(...replicas),
    retryEverySecond(...replicas),
    (block) => untilShown(primary, block, /^2$/),
    on(...all),
    on(primary),
  ])
}

async function promote(next: RunningMysql, ...others: RunningMysql[]): Promise<void> {
  for (const server of others) {
    await server.query('STOP REPLICA')
    await server.follow(next)
  }
  await next.promote()
}

async function demote(old: RunningMysql, next: RunningMysql): Promise<void> {
  await old.query('SET GLOBAL read_only = ON')
  await next.catchUp(old)
}

function switchOver(old: RunningMysql, next: RunningMysql, other: RunningMysql): Promise<void> {
  return follow(SWITCHING, [
    () => demote(old, next),
    on(old),
    on(next),
    () => promote(next, old, other),
    repeatStep4(old, other),
  ])
}

/** Enables one side without the procedure's other steps. */
async function turnOn(side: 'source' | 'replica', ...servers: RunningMysql[]): Promise<void> {
  for (const server of servers) {
    await installPlugins(
      server,
      `INSTALL PLUGIN rpl_semi_sync_${side} SONAME 'semisync_${side}.so'`,
    )
    if (side === 'source') await run(server, 'SET PERSIST rpl_semi_sync_source_timeout = 3600000')
    await run(server, `SET PERSIST rpl_semi_sync_${side}_enabled = ON`)
  }
}

/** Without a confirming replica, this wait lasts until the timeout of an hour. */
async function expectHang(server: RunningMysql): Promise<void> {
  await untilShown(server, 'SHOW PROCESSLIST', /^Waiting for semi-sync ACK/)
  await untilShown(server, CLIENTS, /^0$/)
}

/** Crashes the primary, and starts it again after each replica has failed to reconnect. */
async function outage(
  primary: RunningMysql,
  replicas: RunningMysql[],
  status = /^Error (re)?connecting/i,
): Promise<void> {
  await primary.kill()
  for (const replica of replicas) await untilShown(replica, 'SHOW REPLICA STATUS', status)
  await primary.start()
}

async function expectProtected(primary: RunningMysql, replicas = 2): Promise<void> {
  await untilShown(primary, CLIENTS, new RegExp(`^${replicas}$`))
  const advice = await adviceOn(primary)
  expect(advice).not.toHaveProperty('asynchronous-replication')
  expect(advice).not.toHaveProperty('too-few-replicas')
}

function noneIsPromoted(...others: RunningMysql[]) {
  return async (query: string) => {
    for (const server of others) {
      const [row = {}] = await server.query(query)
      expect(Object.values(row).map(String), 'the primary has been replaced').toEqual(['1'])
    }
  }
}

function declareTests(flavor: RunningMysql['flavor']): void {
  async function startThree() {
    const primary = await start(flavor)
    await runOnce(primary, 'first')
    return [primary, await start(flavor, primary), await start(flavor, primary)] as const
  }

  it('resumes commits by itself after the primary restarts', async () => {
    const [a, b, c] = await startThree()
    await enable(a, b, c)
    await outage(a, [b, c])
    await untilShown(a, CLIENTS, /^2$/, RECONNECT_MS)
    await expectProtected(a)
    await expectWrite(2, a, b, c)
  })

  it('resumes commits after a long outage of a new primary', async () => {
    const [a, b, c] = await startThree()
    await enable(a, b, c)
    await switchOver(a, b, c)
    await Promise.all([a.restart('shutdown'), c.restart('shutdown')])
    await expectProtected(b)
    // MySQL 9 gives up after ten attempts by default. MariaDB reports only its limit.
    await outage(b, [a, c], /attempt [1-9][1-9]\/1000000000|maximum-retries: 1000000000/)
    await untilShown(b, CLIENTS, /^2$/, RECONNECT_MS)
    await expectProtected(b)
    await expectWrite(2, b, a, c)
  })

  it('hangs commits after a restart with the default retries, until the procedure ends that', async () => {
    const [a, b, c] = await startThree()
    await turnOn('replica', b, c)
    await turnOn('source', a)
    await on(b, c)('STOP REPLICA IO_THREAD; START REPLICA IO_THREAD')
    await expectProtected(a)
    await outage(a, [b, c])
    const commit = addOrder(a, 2)
    await expectHang(a)

    await follow(linkIn(`${(await adviceOn(a))['too-few-replicas']}`), [
      noneIsPromoted(b, c),
      async (block) => {
        await on(b, c)(block)
        await untilShown(a, CLIENTS, /^2$/, RECONNECT_MS)
        await commit
      },
      on(),
      () => enable(a, b, c),
    ])
    await expectWrite(3, a, b, c)
  })

  it('keeps data and writes through restarts, a switchover and the loss of the primary', async () => {
    const [a, b, c] = await startThree()
    expect(linkIn(`${(await adviceOn(a))['asynchronous-replication']}`)).toBe(ENABLING)
    await enable(a, b, c)
    await expectWrite(2, a, b, c)
    await enable(a, b, c)
    await restart(a, b, c)
    await expectProtected(a)
    await expectWrite(3, a, b, c)

    await switchOver(a, b, c)
    await restart(b, a, c)
    await expectProtected(b)
    await expectWrite(4, b, a, c)

    await follow(SWITCHING, [() => b.kill(), on(), on(c), () => promote(c, a), repeatStep4(a)])
    await expectProtected(c, 1)
    await expectWrite(5, c, a)
    expect(await runOnce(c, 'second')).toBe('first')
  })

  it('hangs commits if the settings are only turned on, until the procedure repairs that', async () => {
    const [a, b, c] = await startThree()
    await turnOn('replica', b, c)
    await turnOn('source', a)
    const commit = addOrder(a, 2)
    await expectHang(a)

    await follow(linkIn(`${(await adviceOn(a))['too-few-replicas']}`), [
      noneIsPromoted(b, c),
      on(b, c),
      (block) => Promise.all([run(a, block), commit]),
      () => enable(a, b, c),
    ])
    await restart(a, b, c)
    await expectProtected(a)
    await switchOver(a, b, c)
    await expectProtected(b)
    await expectWrite(3, b, a, c)
  })

  it('stalls an old primary that keeps its setting, until the procedure repairs that', async () => {
    const [a, b, c] = await startThree()
    await turnOn('source', a)
    await demote(a, b)
    await promote(b, a, c)
    await addOrder(b, 2)
    await expectHang(a)

    await enable(b, a, c)
    await expectProtected(b)
    await expectWrite(3, b, a, c)
  })

  it('does not end the wait of a primary that a failover has replaced', async () => {
    const [a, b, c] = await startThree()
    await enable(a, b, c)
    await b.catchUp(a)
    await promote(b, c)
    const commit = Promise.allSettled([addOrder(a, 2)])
    await expectHang(a)

    const link = linkIn(`${(await adviceOn(a))['too-few-replicas']}`)
    const steps = [noneIsPromoted(b, c), on(b, c), on(a), () => enable(a, b, c)]
    await expect(follow(link, steps)).rejects.toThrow('has been replaced')
    await a.kill()
    expect(await commit).toMatchObject([{ status: 'rejected' }])
    await expectWrite(2, b, c)
  })

  it('resumes commits without a fallback if the replicas were only stopped', async () => {
    const [a, b, c] = await startThree()
    await enable(a, b, c)
    await on(b, c)('STOP REPLICA')
    const commit = addOrder(a, 2)
    await expectHang(a)

    await follow(linkIn(`${(await adviceOn(a))['too-few-replicas']}`), [
      noneIsPromoted(b, c),
      (block) => Promise.all([on(b, c)(block), commit]),
      on(),
      () => enable(a, b, c),
    ])
    await expectProtected(a)
    await expectWrite(3, a, b, c)
  })
}

describe('on MySQL 9', { tags: ['mysql'] }, () => declareTests('mysql'))
describe('on MySQL 8.0', { tags: ['mysql-8.0'] }, () => declareTests('mysql-8.0'))
describe('on MariaDB', { tags: ['mariadb'] }, () => declareTests('mariadb'))

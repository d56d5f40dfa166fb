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
  start,
  untilShown,
} from './mysql-servers.ts'
import { follow, linkIn } from './procedure.ts'

function declareTests(flavor: RunningMysql['flavor']): void {
  async function startWithStatements() {
    const a = await start(flavor)
    expect(await adviceOn(a)).not.toHaveProperty('statement-binlog')
    const b = await start(flavor, a)
    await b.query('STOP REPLICA')
    await on(a, b)("SET GLOBAL binlog_format = 'STATEMENT'")
    await b.query('START REPLICA')
    const link = linkIn(`${(await adviceOn(a))['statement-binlog']}`)
    await expect(runOnce(a, 'refused')).rejects.toThrow(link)
    return { a, b, change: () => follow(link, [on(b), on(a), () => runOnce(a, 'first')]) }
  }

  it('keeps data and writes through restarts and a switchover', async () => {
    const { a, b, change } = await startWithStatements()
    await change()
    await expectWrite(2, a, b)
    await change()
    await restart(a, b)
    // This procedure does not shorten the minute for which a replica waits to reconnect.
    await b.query('STOP REPLICA IO_THREAD; START REPLICA IO_THREAD')
    await expectWrite(3, a, b)

    await b.promote()
    await a.follow(b)
    await expectWrite(4, b, a)
    expect(await adviceOn(b)).not.toHaveProperty('statement-binlog')
    expect(await runOnce(b, 'second')).toBe('first')
  })

  // A MariaDB replica applies row changes in every format.
  if (flavor === 'mariadb') return

  it('stops the replica if the primary changes first, until the procedure repairs that', async () => {
    const { a, b, change } = await startWithStatements()
    await run(a, "SET PERSIST binlog_format = 'ROW'")
    await addOrder(a, 2)
    await untilShown(b, 'SHOW REPLICA STATUS', /^1666$/)
    expect(await b.query('SELECT id FROM orders')).toEqual([{ id: 1 }])

    await change()
    await expectWrite(3, a, b)
  })
}

describe('on MySQL 9', { tags: ['mysql'] }, () => declareTests('mysql'))
describe('on MySQL 8.0', { tags: ['mysql-8.0'] }, () => declareTests('mysql-8.0'))
describe('on MariaDB', { tags: ['mariadb'] }, () => declareTests('mariadb'))

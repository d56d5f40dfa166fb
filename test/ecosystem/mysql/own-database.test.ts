// @module-tag ecosystem
// @module-tag mysql
// @module-tag mariadb
// @module-tag mysql-client
// @module-tag mariadb-client
/** Follows the MySQL page, with accounts that have only the privileges that it names. */
import { execFileSync } from 'node:child_process'
import { runInThisContext } from 'node:vm'
import { createHoldfast, type Lease } from 'holdfast'
import { guard, onceIn, onceInSchema } from 'holdfast/mysql'
import {
  afterAll,
  assert,
  beforeAll,
  beforeEach,
  describe,
  expect,
  it,
  onTestFinished,
} from 'vitest'
import { CliSandbox } from '../../cli/support.ts'
import { codeOf, edit } from '../../support/docs/blocks.mjs'
import { excerpt, rowAt, sectionAt } from '../../support/docs/prose.ts'
import { declaredServer } from '../../support/servers/declared.ts'
import { type RunningMysql, startMysql } from '../../support/servers/mysql.ts'
import { ORMS } from './libraries.ts'

const PAGE = 'docs/engines/mysql.md'
const TIMEOUTS = { ttlMs: 60_000, commandTimeoutMs: 20_000, requestTimeoutMs: 60_000 }

const updateStock = runInThisContext(
  `async ({ holdfast, prisma, guard }) => {${edit(codeOf('mysqlGuard'), [[/^import .*/, '']])}}`,
)

/** The quoted words in a row of the table of permissions. */
function privilegesFor(use: string): string[] {
  return (
    rowAt(`${PAGE}#permissions`, use)
      .join()
      .match(/(?<=`)\w[\w ]*(?=`)/g) ?? []
  )
}

describe('a database of its own on MySQL', () => declareOn('mysql'))
describe('a database of its own on MariaDB', { tags: ['full'] }, () => declareOn('mariadb'))

function declareOn(flavor: 'mysql' | 'mariadb'): void {
  let server: RunningMysql
  beforeAll(async () => {
    server = await startMysql({ flavor })
  })
  afterAll(() => server[Symbol.asyncDispose]())
  beforeEach(async () => {
    await server.query(`DROP DATABASE IF EXISTS holdfast; DROP DATABASE IF EXISTS shop;
      DROP USER IF EXISTS app, orders; CREATE USER app, orders;
      CREATE DATABASE shop; GRANT ALL ON shop.* TO app, orders; USE shop;
      CREATE TABLE Stock (item VARCHAR(191) PRIMARY KEY, count INT NOT NULL);
      INSERT INTO Stock VALUES ('apples', 0); ${onceInSchema()}`)
  })

  /** Locks as `app`, at the page's URL, and runs the transactions as `user` in `shop`. */
  async function expectShopToWork(user: string): Promise<void> {
    const address = `127.0.0.1:${server.port}`
    const printed = excerpt(sectionAt(`${PAGE}#connecting`), /url: '(.+?)'/)
    const url = edit(printed, { ':secret@localhost:3306': `@${address}` })
    await using holdfast = createHoldfast({ url, ...TIMEOUTS })
    const shop = await ORMS['Prisma']?.(`mysql://${user}@${address}/shop`)
    assert(shop)
    onTestFinished(async () => void (await shop.close()))

    await updateStock({
      holdfast,
      prisma: { $transaction: (work: () => Promise<void>) => shop.transaction(work) },
      async guard(lease: Lease, transaction: object, options: object) {
        await guard(lease, transaction, options)
        await lease.release()
        expect(await holdfast.mutex('stock').tryAcquire()).toBeNull()
      },
    })
    const readStock = () => server.query('SELECT count FROM shop.Stock')
    expect(await holdfast.mutex('stock').run(readStock)).toEqual([{ count: 5 }])

    for (const result of ['first', 'second']) {
      expect(await shop.transaction((tx) => onceIn(tx, 'payment', () => result))).toBe('first')
    }

    expect(await holdfast.once('webhook', () => 'first')).toBe('first')
    // No schema tool can do more than this to the application's database.
    await server.query('DROP DATABASE shop')
    expect(await holdfast.once('webhook', () => 'second')).toBe('first')
  }

  it('is set up by the first call, and guards the application', async () => {
    await server.query(codeOf('mysqlDatabase'))
    await expectShopToWork('app')
  })

  it('is set up by an administrator, for separate accounts', async () => {
    await server.query(excerpt(codeOf('mysqlDatabase'), /CREATE DATABASE .*/))
    const command = codeOf('mysqlCreateSchema')
    const sandbox = new CliSandbox()
    onTestFinished(() => sandbox.dispose())
    const { out } = await sandbox.holdfast(excerpt(command, /^holdfast (.+) \|/).split(' ')).end()
    const { bin } = await declaredServer(`${flavor}-client`)
    const login = ['--no-defaults', '-h127.0.0.1', `-P${server.port}`, '-uroot']
    execFileSync(bin, [...login, excerpt(command, /\| mysql (\w+)/)], { input: out })
    const [privilege, table] = privilegesFor('The transaction with `guard`')
    await server.query(`GRANT ${privilegesFor('Locks').join()} ON holdfast.* TO app;
      GRANT ${privilege} ON holdfast.${table} TO orders`)
    await expectShopToWork('orders')
  })
}

// @module-tag ecosystem
// @module-tag mysql
// @module-tag mariadb
import { hash } from 'node:crypto'
import { inspect } from 'node:util'
import { forgetResultIn, onceIn, onceInSchema, pruneResultsIn } from 'holdfast/mysql'
import type { PoolOptions } from 'mysql2'
import { type Connection, createConnection, type Pool } from 'mysql2/promise'
import { DataSource } from 'typeorm'
import { afterAll, beforeAll, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest'
import { fullIf } from '../../support/repeats.ts'
import { type RunningMysql, startMysql } from '../../support/servers/mysql.ts'
import { until } from '../../support/until.ts'
import { CONNECTIONS, type Library, type OpenLibrary, ORMS, openMysql2 } from './libraries.ts'
import { logStatements } from './statement-log.ts'

const LIBRARIES: Record<string, OpenLibrary> = { ...CONNECTIONS, ...ORMS }

const DRIVER_OPTIONS: Record<string, PoolOptions> = {
  rowsAsArray: { rowsAsArray: true },
  nestTables: { nestTables: true },
  'nestTables with a separator': { nestTables: '_' },
  namedPlaceholders: { namedPlaceholders: true },
  'no typeCast': { typeCast: false },
  'a typeCast that returns buffers': { typeCast: (field) => field.buffer() },
  '-FOUND_ROWS': { flags: ['-FOUND_ROWS'] },
  latin1: { charset: 'latin1_swedish_ci' },
}

const SQL_MODES = {
  mysql: [
    '',
    'ANSI,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE',
    'TRADITIONAL,PAD_CHAR_TO_FULL_LENGTH',
  ],
  mariadb: ['', 'ANSI,NO_BACKSLASH_ESCAPES,HIGH_NOT_PRECEDENCE', 'ORACLE,EMPTY_STRING_IS_NULL'],
}

const RECEIPT = { text: `it's "paid" ? :name $1 \\ 💶` }
const DECLINED = new Error('declined')
const NOT_A_TRANSACTION = {
  name: 'TypeError',
  message: expect.stringContaining('must be an open transaction'),
}

/** The statements of a first call and of a replay. Fewer need the server's status in a reply. */
function statementsOf(library: string): [first: number, replay: number] {
  if (library === 'Prisma') return [8, 7]
  return library === 'Kysely' || library === 'mariadb' ? [7, 6] : [6, 5]
}

/** TypeORM itself cannot start with other rows, and Prisma's adapter sets their format. */
function optionsOf(library: string): string[] {
  if (library.startsWith('TypeORM')) return ['namedPlaceholders', '-FOUND_ROWS', 'latin1']
  if (library === 'Prisma') return ['-FOUND_ROWS']
  if (library === 'mariadb') return ['rowsAsArray', 'nestTables', '-FOUND_ROWS']
  return Object.keys(DRIVER_OPTIONS)
}

function textOf(error: unknown): string {
  return inspect(error, { depth: 8, showHidden: true, maxStringLength: null })
}

describe.each(['mysql', 'mariadb'] as const)('onceIn on %s', (flavor) => {
  let server: RunningMysql
  let admin: Connection

  beforeAll(async () => {
    server = await startMysql({ flavor, args: ['--default-storage-engine=MyISAM'] })
    admin = await createConnection(server.rootUrl)
    await admin.query('USE app')
    await admin.query('CREATE DATABASE bare')
    await admin.query(onceInSchema())
    await admin.query(`CREATE TABLE ledger (id SERIAL, entry TEXT NOT NULL) ENGINE = InnoDB`)
    await admin.query('CREATE TABLE account (id INT PRIMARY KEY, n INT) ENGINE = InnoDB')
    await admin.query('INSERT INTO account SELECT 1, 0 UNION SELECT 2, 0')
    await admin.query('CREATE TABLE weight (id SERIAL) ENGINE = InnoDB')
  })
  afterAll(async () => {
    await admin.end()
    await server[Symbol.asyncDispose]()
  })
  beforeEach(async () => {
    await admin.query('DELETE FROM ledger')
    await admin.query('DELETE FROM holdfast_result')
  })

  async function column(sql: string): Promise<unknown[]> {
    const [rows] = await admin.query({ sql, rowsAsArray: true })
    return (rows as unknown[][]).map(([value]) => value)
  }
  const ledger = () => column('SELECT entry FROM ledger ORDER BY id')
  const results = () => column('SELECT value FROM holdfast_result')
  const expireAll = () => admin.query('UPDATE holdfast_result SET expires_at = 1')

  async function untilWaiting(count: number): Promise<void> {
    const sql = "SHOW GLOBAL STATUS LIKE 'Innodb_row_lock_current_waits'"
    const waiting = async () => Number(((await admin.query(sql))[0] as never)[0]['Value'])
    await until(async () => (await waiting()) >= count, { what: 'a wait for a row lock' })
  }

  function debit(library: Library, entry: string) {
    return async (transaction: object) => {
      await library.run(transaction, `INSERT INTO ledger (entry) VALUES ('${entry}')`)
      return RECEIPT
    }
  }

  function pay(library: Library, key: string, entry = key) {
    return library.transaction((transaction) => onceIn(transaction, key, debit(library, entry)))
  }

  function decline(library: Library, transaction: object, key: string): Promise<void> {
    const call = onceIn(transaction, key, async (inner) => {
      await debit(library, 'declined')(inner)
      throw DECLINED
    })
    return expect(call).rejects.toBe(DECLINED)
  }

  async function opened(open: OpenLibrary, url: string, options?: PoolOptions): Promise<Library> {
    const library = await open(url, options)
    onTestFinished(async () => void (await library.close()))
    return library
  }

  /** A mysql2 pool whose sessions have these settings. */
  async function configured(settings: string): Promise<Library> {
    const library = await opened(openMysql2, server.url)
    const { pool } = library.root as Pool
    pool.on('connection', (connection) => connection.query(`SET SESSION ${settings}`))
    return library
  }

  /** Sends every kind of statement, and reads none, one and two rows. */
  async function expectLifecycle(library: Library): Promise<void> {
    const forget = () => library.transaction((transaction) => forgetResultIn(transaction, 'a'))
    const prune = () => library.transaction((transaction) => pruneResultsIn(transaction))
    await library.transaction(async (transaction) => {
      await decline(library, transaction, 'a')
      await onceIn(transaction, 'a', debit(library, 'first'), { keepMs: 3_600_000 })
    })
    expect(await pay(library, 'a', 'replayed')).toEqual(RECEIPT)
    expect(await prune()).toBe(0)
    expect([await forget(), await forget()]).toEqual([true, false])
    await pay(library, 'a', 'forgotten')
    await expireAll()
    await pay(library, 'a', 'expired')
    await pay(library, 'a', 'replayed')
    await pay(library, 'b')
    await expireAll()
    expect(await prune()).toBe(2)
    expect(await results()).toEqual([])
    expect(await ledger()).toEqual(['first', 'forgotten', 'expired', 'b'])
  }

  /** Starts duplicates while the first transaction is open, and then lets `end` finish it. */
  async function race(library: Library, duplicates: number, end = (): void => undefined) {
    let others: Promise<PromiseSettledResult<unknown>[]> | undefined
    const first = library.transaction(async (transaction) => {
      await onceIn(transaction, 'a', debit(library, 'first'))
      const calls = Array.from({ length: duplicates }, () => pay(library, 'a', 'duplicate'))
      others = Promise.allSettled(calls)
      await untilWaiting(duplicates)
      end()
    })
    await first.catch((error: unknown) => expect(error).toBe(DECLINED))
    return (await others) ?? []
  }

  const fail = (): never => {
    throw DECLINED
  }
  const paid = { status: 'fulfilled', value: RECEIPT }

  /** Makes the transaction the victim of a deadlock. InnoDB spares the one that has written more. */
  async function deadlock(library: Library, transaction: object): Promise<unknown> {
    const lock = (id: number) => `UPDATE account SET n = n + 1 WHERE id = ${id}`
    const rival = await createConnection(server.url)
    try {
      await rival.query('BEGIN')
      await rival.query(`INSERT INTO weight VALUES ${Array(50).fill('()').join()}`)
      await rival.query(lock(2))
      await library.run(transaction, lock(1))
      const waiting = rival.query(lock(1))
      await untilWaiting(1)
      return await library.run(transaction, lock(2)).finally(() => waiting)
    } finally {
      await rival.query('ROLLBACK')
      await rival.end()
    }
  }

  function testLibrary(name: string, open: OpenLibrary): void {
    let library: Library
    beforeAll(async () => {
      library = await open(server.url)
    })
    afterAll(() => library.close())

    it('stores, replays, forgets, expires and prunes a result', () => expectLifecycle(library))

    it('gives concurrent duplicates the result of the first call', async () => {
      expect(await race(library, 3)).toEqual([paid, paid, paid])
      expect(await ledger()).toEqual(['first'])
    })

    it('runs the work of a waiting duplicate after a rollback', async () => {
      expect(await race(library, 1, fail)).toEqual([paid])
      expect(await ledger()).toEqual(['duplicate'])
    })

    it('undoes only the failed work, and keeps the transaction', async () => {
      await library.transaction(async (transaction) => {
        await debit(library, 'before')(transaction)
        await decline(library, transaction, 'a')
        await debit(library, 'after')(transaction)
      })
      expect(await results()).toEqual([])
      await pay(library, 'a')
      expect(await ledger()).toEqual(['before', 'after', 'a'])
    })

    it('nests calls, and refuses the key of an enclosing one', async () => {
      await library.transaction((transaction) =>
        onceIn(transaction, 'outer', async (inner) => {
          await onceIn(inner, 'a', debit(library, 'a'))
          await decline(library, inner, 'b')
          await onceIn(transaction, 'c', debit(library, 'c'))
          await expect(onceIn(inner, 'outer', fail)).rejects.toMatchObject({
            code: 'HOLDFAST_DEADLOCK',
          })
        }),
      )
      for (const key of ['outer', 'a', 'b', 'c']) await pay(library, key)
      expect(await ledger()).toEqual(['a', 'c', 'b'])
    })

    it('undoes a nested call with the work that encloses it', async () => {
      await library.transaction(async (transaction) => {
        const call = onceIn(transaction, 'outer', (inner) =>
          onceIn(inner, 'a', debit(library, 'a')).then(fail),
        )
        await expect(call).rejects.toBe(DECLINED)
      })
      expect([await ledger(), await results()]).toEqual([[], []])
    })

    it('keeps parallel calls of one transaction apart', async () => {
      await library.transaction((transaction) =>
        Promise.all([
          onceIn(transaction, 'a', debit(library, 'a')),
          decline(library, transaction, 'b'),
          onceIn(transaction, 'a', debit(library, 'duplicate')),
          onceIn(transaction, 'c', debit(library, 'c')),
        ]),
      )
      expect(await ledger()).toEqual(['a', 'c'])
    })

    it('refuses a pool', async () => {
      const work = vi.fn()
      await expect(onceIn(library.root, 'a', work)).rejects.toMatchObject(NOT_A_TRANSACTION)
      expect(work).not.toHaveBeenCalled()
      expect(await results()).toEqual([])
    })

    it('refuses a connection that has returned to autocommit', async () => {
      const work = vi.fn()
      const call = library.transaction(async (transaction) => {
        await library.run(transaction, 'COMMIT')
        await onceIn(transaction, 'a', work)
      })
      await expect(call).rejects.toMatchObject(NOT_A_TRANSACTION)
      expect(work).not.toHaveBeenCalled()
      expect(await results()).toEqual([])
    })

    it('shows the statement that creates a missing table', async () => {
      const bare = await opened(open, server.url.replace(/app$/, 'bare'))
      const missing = { name: 'TypeError', message: expect.stringContaining(onceInSchema()) }
      await bare.transaction(async (transaction) => {
        await expect(onceIn(transaction, 'a', fail)).rejects.toMatchObject(missing)
        await expect(forgetResultIn(transaction, 'a')).rejects.toMatchObject(missing)
        await expect(pruneResultsIn(transaction)).rejects.toMatchObject(missing)
      })
    })

    it.each([10, 10_000])('keeps a result of %i words out of errors', async (words) => {
      await admin.query(`CREATE TRIGGER refusal BEFORE UPDATE ON holdfast_result FOR EACH ROW
        SIGNAL SQLSTATE '45000' SET MESSAGE_TEXT = 'refused by a trigger'`)
      onTestFinished(async () => void (await admin.query('DROP TRIGGER refusal')))
      const error = await library.transaction((transaction) =>
        onceIn(transaction, 'a', async (inner) => {
          await debit(library, 'a')(inner)
          return 'secret'.repeat(words)
        }).catch((thrown: unknown) => thrown),
      )
      const text = textOf(error)
      expect(text).toContain('refused by a trigger')
      // Base64 has three alignments.
      for (const part of ['secretsecret', 'ecretsecrets', 'cretsecretse']) {
        expect(text).not.toContain(part)
        expect(text).not.toContain(btoa(part))
      }
      expect([await ledger(), await results()]).toEqual([[], []])
    })

    it('does not repeat work whose DDL statement has committed it', async () => {
      const call = library.transaction((transaction) =>
        onceIn(transaction, 'a', async (inner) => {
          await debit(library, 'a')(inner)
          await library.run(inner, 'DROP TABLE IF EXISTS absent')
          return RECEIPT
        }),
      )
      await expect(call).rejects.toMatchObject(NOT_A_TRANSACTION)
      expect(await pay(library, 'a')).toEqual(RECEIPT)
      expect(await ledger()).toEqual(['a'])
    })

    it('blocks the key of work that failed after a DDL statement', async () => {
      const call = library.transaction((transaction) =>
        onceIn(transaction, 'a', async (inner) => {
          await debit(library, 'partial')(inner)
          await library.run(inner, 'DROP TABLE IF EXISTS absent')
          fail()
        }),
      )
      await expect(call).rejects.toBe(DECLINED)
      await expect(pay(library, 'a')).rejects.toMatchObject({ code: 'HOLDFAST_RESULT_NOT_STORED' })
      await library.transaction((transaction) => forgetResultIn(transaction, 'a'))
      await pay(library, 'a')
      expect(await ledger()).toEqual(['partial', 'a'])
    })

    it("passes on the client's error for a missing table or procedure of the work", async () => {
      await library.transaction(async (transaction) => {
        for (const sql of ['DELETE FROM absent', 'CALL absent()']) {
          const call = onceIn(transaction, 'a', (inner) => library.run(inner, sql))
          await expect(call).rejects.not.toBeInstanceOf(TypeError)
        }
      })
    })

    it("passes on the client's error for a deadlock in the work", async () => {
      const call = library.transaction((transaction) =>
        onceIn(transaction, 'a', async (inner) => {
          await debit(library, 'lost')(inner)
          await deadlock(library, inner)
        }),
      )
      expect(textOf(await call.catch((error: unknown) => error))).toMatch(/deadlock/i)
      await pay(library, 'a')
      expect(await ledger()).toEqual(['a'])
    })

    it('does not report success if the work has caught a deadlock', async () => {
      const call = library.transaction((transaction) =>
        onceIn(transaction, 'a', async (inner) => {
          await debit(library, 'lost')(inner)
          await deadlock(library, inner).catch(() => undefined)
          return RECEIPT
        }),
      )
      // Sequelize refuses all statements after a deadlock.
      await expect(call).rejects.toThrow(name === 'Sequelize' ? /rollback/ : /an open transaction/)
      expect([await ledger(), await results()]).toEqual([[], []])
      await pay(library, 'a')
      expect(await ledger()).toEqual(['a'])
    })

    it(`sends ${statementsOf(name).join(' statements, and for a replay ')}`, async () => {
      await using log = await logStatements(server.url)
      const logged = await open(log.url)
      const count = () =>
        logged.transaction(async (transaction) => {
          const before = log.statements.length
          await onceIn(transaction, 'a', () => RECEIPT)
          return log.statements.length - before
        })
      try {
        // The pool of the driver `mariadb` sets up further connections in the background.
        await until(async () => (await count()) <= statementsOf(name)[1], { what: 'a quiet pool' })
        await admin.query('DELETE FROM holdfast_result')
        expect([await count(), await count()]).toEqual(statementsOf(name))
      } finally {
        await logged.close()
      }
    })

    for (const option of optionsOf(name)) {
      const isRepeat = name !== 'mysql2' && option !== 'rowsAsArray'
      it(`works with the option ${option}`, fullIf(isRepeat), async () => {
        await expectLifecycle(await opened(open, server.url, DRIVER_OPTIONS[option]))
      })
    }
  }

  for (const [name, open] of Object.entries(LIBRARIES)) {
    const isRepeat = flavor === 'mariadb' && name !== 'mysql2' && name !== 'Prisma'
    describe(`with ${name}`, fullIf(isRepeat), () => testLibrary(name, open))
  }

  it('refuses a connection without BEGIN', async () => {
    const connection = await createConnection(server.url)
    const source = await new DataSource({ type: 'mysql', url: server.url }).initialize()
    onTestFinished(async () => void (await Promise.all([connection.end(), source.destroy()])))
    const runner = source.createQueryRunner()
    const work = vi.fn()
    for (const client of [connection, runner, runner.manager]) {
      await expect(onceIn(client, 'a', work)).rejects.toMatchObject(NOT_A_TRANSACTION)
    }
    expect(work).not.toHaveBeenCalled()
    expect(await results()).toEqual([])
  })

  it('runs no work if a parallel statement rolls back the transaction before the claim', async () => {
    const library = openMysql2(server.rootUrl)
    onTestFinished(async () => void (await library.close()))
    let call: Promise<unknown> | undefined
    const failed = library.transaction((transaction) => {
      call = onceIn(transaction, 'a', debit(library, 'outside'))
      return Promise.all([call, library.run(transaction, 'INSERT INTO account VALUES (1, 0)')])
    })
    await expect(failed).rejects.toMatchObject({ errno: 1062 })
    await expect(call).rejects.toMatchObject(NOT_A_TRANSACTION)
    await pay(library, 'a', 'retry')
    expect(await ledger()).toEqual(['retry'])
  })

  it('takes a connection whose autocommit is off', async () => {
    const connection = await createConnection(server.url)
    onTestFinished(() => connection.end())
    await connection.query('SET autocommit = 0')
    for (const end of ['ROLLBACK', 'COMMIT', 'COMMIT']) {
      await onceIn(connection, 'a', () =>
        connection.query(`INSERT INTO ledger SET entry = '${end}'`).then(() => 1),
      )
      await connection.query(end)
    }
    expect(await ledger()).toEqual(['COMMIT'])
  })

  it("keeps the session's LAST_INSERT_ID()", async () => {
    const library = await opened(openMysql2, server.url)
    await library.transaction(async (transaction) => {
      await debit(library, 'a')(transaction)
      await onceIn(transaction, 'a', () => 1)
      await onceIn(transaction, 'a', () => 1)
      await library.run(transaction, "UPDATE ledger SET entry = 'b' WHERE id = LAST_INSERT_ID()")
    })
    expect(await ledger()).toEqual(['b'])
  })

  describe.each(['READ UNCOMMITTED', 'READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])(
    'under %s',
    (level) => {
      let library: Library
      beforeEach(async () => {
        library = await configured(`TRANSACTION ISOLATION LEVEL ${level}`)
      })

      it('stores, replays, forgets, expires and prunes a result', () => expectLifecycle(library))

      it.each(['new', 'expired'])(
        'runs one of several duplicates if the key is %s',
        async (state) => {
          if (state === 'expired') {
            await library.transaction((transaction) => onceIn(transaction, 'a', () => 'old'))
            await expireAll()
          }
          expect(await race(library, 3)).toEqual([paid, paid, paid])
          expect(await ledger()).toEqual(['first'])
        },
      )

      it('runs one of several waiters after a rollback, and may ask the others to retry', async () => {
        const outcomes = await race(library, 3, fail)
        expect(outcomes).toContainEqual(paid)
        for (const outcome of outcomes) {
          if (outcome.status === 'rejected') expect(outcome.reason.code).toBe('ER_LOCK_DEADLOCK')
        }
        expect(await ledger()).toEqual(['duplicate'])
      })

      it('replays a result that is newer than the snapshot', async () => {
        await library.transaction(async (transaction) => {
          await library.run(transaction, 'SELECT * FROM account')
          await pay(library, 'a')
          expect(await onceIn(transaction, 'a', fail)).toEqual(RECEIPT)
        })
      })

      it('does not block other keys', async () => {
        await library.transaction((transaction) =>
          onceIn(transaction, 'a', async () => {
            for (const key of ['b', 'c', 'd', 'e']) await pay(library, key)
          }),
        )
        expect(await ledger()).toEqual(['b', 'c', 'd', 'e'])
      })
    },
  )

  it('prunes a full batch without waiting for a running call, or blocking a new one', async () => {
    const library = await configured('innodb_lock_wait_timeout = 5')
    const ids = Array.from({ length: 1002 }, (_, index) => [hash('sha256', `${index}`), '', index])
    await admin.query('INSERT INTO holdfast_result VALUES ?', [ids])
    const prune = (key: string) =>
      library.transaction(async (transaction) => {
        const count = await pruneResultsIn(transaction)
        await pay(library, key)
        return count
      })
    const counts = await library.transaction((transaction) =>
      onceIn(transaction, 'running', async () => [
        await prune('a'),
        await prune('b'),
        await prune('c'),
      ]),
    )
    expect(counts).toEqual([1000, 2, 0])
  })

  if (flavor === 'mariadb') {
    // The default since MariaDB 11.6.
    it('runs no duplicate under innodb_snapshot_isolation', async () => {
      const library = await configured('innodb_snapshot_isolation = ON')
      expect(await race(library, 3)).toEqual([paid, paid, paid])
      const late = library.transaction(async (transaction) => {
        await library.run(transaction, 'SELECT * FROM account')
        await pay(library, 'b')
        await onceIn(transaction, 'b', debit(library, 'duplicate'))
      })
      await expect(late).rejects.toMatchObject({ errno: 1020 })
      expect(await ledger()).toEqual(['first', 'b'])
    })
  }

  it('does not block other keys after a caught failure', async () => {
    const library = await configured('innodb_lock_wait_timeout = 5')
    await library.transaction(async (transaction) => {
      await decline(library, transaction, 'a')
      await pay(library, 'b')
    })
    expect(await ledger()).toEqual(['b'])
  })

  it('does not start the snapshot', async () => {
    const library = await opened(openMysql2, server.url)
    await library.transaction(async (transaction) => {
      await onceIn(transaction, 'a', () => 1)
      await onceIn(transaction, 'a', () => 1)
      await pay(library, 'b')
      const [rows] = await (transaction as Connection).query('SELECT entry FROM ledger')
      expect(rows).toEqual([{ entry: 'b' }])
    })
  })

  it("keeps the transaction after the server's lock timeout", async () => {
    const library = await configured('innodb_lock_wait_timeout = 1')
    await library.transaction((first) =>
      onceIn(first, 'a', () =>
        library.transaction(async (second) => {
          await debit(library, 'before')(second)
          await expect(onceIn(second, 'a', fail)).rejects.toMatchObject({ errno: 1205 })
          await onceIn(second, 'b', debit(library, 'b'))
        }),
      ),
    )
    expect(await ledger()).toEqual(['before', 'b'])
  })

  it.each([
    ...SQL_MODES[flavor].map((mode) => `sql_mode = '${mode}'`),
    // With it, MariaDB refuses the DELETE of pruneResultsIn, like any that has an index hint.
    ...(flavor === 'mysql' ? ['sql_safe_updates = 1'] : []),
    "time_zone = '+13:00'",
  ])('works with %s', async (setting) => await expectLifecycle(await configured(setting)))

  it('recognizes a missing table and autocommit in any language of the server', async () => {
    const connection = await createConnection(server.url.replace(/app$/, 'bare'))
    onTestFinished(() => connection.end())
    await connection.query("SET lc_messages = 'de_DE'")
    await expect(onceIn(connection, 'a', fail)).rejects.toMatchObject(NOT_A_TRANSACTION)
    await connection.query('BEGIN')
    await expect(onceIn(connection, 'a', fail)).rejects.toThrow(onceInSchema())
  })

  it('creates an InnoDB table, although the default engine has no transactions', async () => {
    expect(await column('SELECT @@default_storage_engine')).toEqual(['MyISAM'])
    expect(
      await column(`SELECT engine FROM information_schema.tables
        WHERE table_schema = 'app' AND table_name = 'holdfast_result'`),
    ).toEqual(['InnoDB'])
  })
})

// @module-tag mysql
// @module-tag mariadb
import { setTimeout as wait } from 'node:timers/promises'
import { createHoldfast, type Holdfast, LeaseLostError } from 'holdfast'
import { guard } from 'holdfast/mysql'
import { createConnection, createPool } from 'mysql2'
import { expect, it, onTestFinished } from 'vitest'
import { until } from '../../support/until.ts'
import { guardedOnce, open } from '../records/support.ts'
import { describeFlavors, openConnection } from './support.ts'

const LEVELS = ['READ UNCOMMITTED', 'READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE']

/** Longer than the interval at which the engine checks a guard again. */
const RECHECK_MS = 100

async function isFree(holdfast: Holdfast, name: string): Promise<boolean> {
  await wait(RECHECK_MS)
  const lease = await holdfast.mutex(name).tryAcquire()
  await lease?.release()
  return lease !== null
}

describeFlavors(({ database }) => {
  async function setUp(query = '') {
    const db = await database()
    const [a, b] = [await open(db.url + query), await open(db.url + query)]
    return { ...db, a, b, connection: await openConnection(db.url) }
  }

  it.each(LEVELS)('delays the next grant until a transaction at %s ends', async (level) => {
    const { a, b, connection, sql } = await setUp('?namespace=shop')
    await connection.query(`SET SESSION TRANSACTION ISOLATION LEVEL ${level}`)
    await connection.query('CREATE TABLE stock (count INT)')
    for (const end of ['COMMIT', 'ROLLBACK']) {
      await connection.query('BEGIN')
      // The snapshot is older than the lease.
      await connection.query('SELECT * FROM stock')
      const lease = await a.mutex('stock').acquire()
      await guard(lease, connection)
      await lease.release()
      expect(await isFree(b, 'stock')).toBe(false)
      expect(await isFree(b, 'stocks')).toBe(true)
      const next = b.mutex('stock').acquire()
      await until(async () => (await b.inspect('stock'))?.waiting === 1, { what: 'the waiter' })
      await connection.query(end)
      await (await next).release()
      expect(await sql('SELECT * FROM holdfast_guard')).toEqual([])
    }
  })

  guardedOnce(async () => {
    const { url } = await database()
    const connection = await openConnection(url)
    return { url, connection, guard: (lease) => guard(lease, connection) }
  })

  it('names the engine of a lease that it cannot guard', async () => {
    const connection = await openConnection((await database()).url)
    await using holdfast = createHoldfast({ url: 'memory:', namespace: 'guard' })
    await using lease = await holdfast.mutex('a').acquire()
    Object.defineProperty(lease, 'engine', { value: { name: 'redis' } })
    const call = guard(lease, connection)
    await expect(call).rejects.toThrow(TypeError)
    await expect(call).rejects.toThrow('lock "a" uses the redis engine')
  })

  it('keeps the permits of a revoked lease until its connection is lost', async () => {
    const { a, b, connection } = await setUp()
    const lease = await a.mutex('stock').acquire()
    await connection.query('BEGIN')
    await guard(lease, connection)
    await b.forceRelease('stock')
    expect(await isFree(b, 'stock')).toBe(false)
    connection.destroy()
    await until(() => isFree(b, 'stock'), { what: 'the rollback' })
  })

  it('blocks neither renewals nor the guards of other holders', async () => {
    const { a, b, connection, url } = await setUp()
    const other = await openConnection(url)
    const first = await a.semaphore('pool', { capacity: 2 }).acquire()
    const second = await b.semaphore('pool', { capacity: 2 }).acquire()
    await Promise.all([connection.query('BEGIN'), other.query('BEGIN')])
    for (let n = 0; n < 10; n++) await Promise.all([guard(first, connection), guard(second, other)])
    await first.renew()
    await Promise.all([first.release(), second.release(), other.query('COMMIT')])
    await a.semaphore('pool', { capacity: 2 }).acquire()
    await wait(RECHECK_MS)
    expect(await b.semaphore('pool', { capacity: 2 }).tryAcquire()).toBeNull()
  })

  it('guards every lock of all(), on a connection in callback form', async () => {
    const { a, b, url } = await setUp()
    const connection = createConnection(url)
    onTestFinished(() => connection.destroy())
    await connection.promise().beginTransaction()
    await a.all([a.mutex('x'), a.mutex('y')]).run((lease) => guard(lease, connection))
    expect([await isFree(b, 'x'), await isFree(b, 'y')]).toEqual([false, false])
  })

  it('rejects a lease that the server has ended', async () => {
    const { a, b, connection } = await setUp()
    const lease = await a.mutex('stock').acquire()
    await b.forceRelease('stock')
    await b.mutex('stock').acquire()
    await connection.query('BEGIN')
    await expect(guard(lease, connection)).rejects.toBeInstanceOf(LeaseLostError)
  })

  it('rejects a pool, and a connection without a transaction', async () => {
    const { a, connection, url } = await setUp()
    const lease = await a.mutex('stock').acquire()
    const pool = createPool(url)
    onTestFinished(() => pool.promise().end())
    for (const client of [pool, pool.promise(), connection, {}]) {
      await expect(guard(lease, client)).rejects.toThrow(TypeError)
    }
  })

  it('needs the name of the database if the transaction uses another', async () => {
    const { a, b, name } = await setUp()
    const lease = await a.mutex('stock').acquire()
    const [empty, otherLocks] = [await openConnection((await database()).url), await setUp()]
    for (const connection of [empty, otherLocks.connection]) {
      await connection.query('BEGIN')
      await expect(guard(lease, connection)).rejects.toThrow(TypeError)
    }
    await guard(lease, empty, { database: name })
    await lease.release()
    expect(await isFree(b, 'stock')).toBe(false)
  })

  it('needs only the privilege to insert into one table', async () => {
    const { a, b, name, url, sql } = await setUp()
    const user = `${name}@'127.0.0.1'`
    await sql(`CREATE USER ${user}; GRANT INSERT ON holdfast_guard TO ${user}`)
    const connection = await openConnection(url.replace('holdfast', name))
    await connection.query('BEGIN')
    await a.mutex('stock').run((lease) => guard(lease, connection))
    expect(await isFree(b, 'stock')).toBe(false)
  })

  it('loses no update if holders release before they commit', async () => {
    const { a, b, url, sql } = await setUp()
    await sql('CREATE TABLE counter (n INT); INSERT INTO counter VALUES (0)')
    const work = async (holdfast: Holdfast) => {
      const connection = await openConnection(url)
      for (let round = 0; round < 10; round++) {
        await holdfast.mutex('counter').run(async (lease) => {
          await connection.query('BEGIN')
          await guard(lease, connection)
        })
        await connection.query('SELECT n, SLEEP(0.005) INTO @n, @slept FROM counter')
        await connection.query('UPDATE counter SET n = @n + 1')
        await connection.query('COMMIT')
      }
    }
    await Promise.all([a, a, b, b].map(work))
    expect(await sql('SELECT n FROM counter')).toEqual([{ n: 40 }])
  })
})

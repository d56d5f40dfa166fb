import { EventEmitter } from 'node:events'
import { setTimeout as sleep } from 'node:timers/promises'
import pg from 'pg'
import { expect, it } from 'vitest'
import { toEngineError } from '../errors.ts'
import { OwnPool } from './own-pool.ts'
import type { Origin } from './pg-connections.ts'

it('discards a connection that does not reply, and names the timeout setting', async () => {
  let closed = 0
  class SilentClient extends EventEmitter {
    /** Makes the pool keep the connection, unless it is released with an error. */
    readonly _queryable = true
    connect(done: () => void) {
      done()
    }
    query() {
      return new Promise(() => {})
    }
    end(done: () => void) {
      closed += 1
      done()
    }
  }
  const Pool = Reflect.getPrototypeOf(pg.Pool)
  const origin = { Client: SilentClient, Pool, options: () => ({}) }
  const pool = new OwnPool(origin as unknown as Origin, 1)
  pool.allowForConnecting(60_000)
  await pool.ensureConnection()
  expect(closed).toBe(0)
  const cause = await pool.query('SELECT 1', [], 200).catch((error: unknown) => error)
  expect(closed).toBe(1)
  expect(toEngineError({ operation: 'renew', lock: 'a' }, cause)).toMatchObject({
    outcome: 'unknown',
    transient: true,
    message: expect.stringMatching(
      /postgres: there was no reply within 200 ms .*commandTimeoutMs.*busy pooler/,
    ),
  })
  await pool.end()
})

/** A pool whose only connection is busy until `reply`. Further logins fail when they are aborted. */
async function busyPool(connectTimeoutMs: number) {
  const { promise: replied, resolve: reply } = Promise.withResolvers<void>()
  const logins: ((error?: Error) => void)[] = []
  class Client extends EventEmitter {
    readonly _queryable = true
    readonly connection = { on() {}, stream: { destroy(_error?: Error) {} } }
    connect(done: (error?: Error) => void) {
      const abort = (error?: Error) => void (error ? done(error) : this.emit('end'))
      this.connection.stream.destroy = abort
      if (logins.push(abort) === 1) done()
    }
    query = () => replied.then(() => ({ rows: [] }))
    end = (done: () => void) => done()
  }
  const origin = { Client, Pool: Reflect.getPrototypeOf(pg.Pool), options: () => ({}) }
  const pool = new OwnPool(origin as unknown as Origin, 5)
  pool.allowForConnecting(connectTimeoutMs)
  const busy = pool.query('SELECT 1', [], 600_000)
  await sleep(0)
  const finish = async () => {
    reply()
    await busy
  }
  return { pool, logins, finish }
}

it("pauses logins after one that fails later than its statement's timeout", async () => {
  const { pool, logins, finish } = await busyPool(600_000)
  const late = pool.query('SELECT 1', [], 1).catch(String)
  await sleep(20)
  logins[1]!(new Error('Could not load credentials'))
  await sleep(0)
  const next = pool.query('SELECT 1', [], 600_000)
  expect(logins).toHaveLength(2)
  await Promise.all([finish(), late, next])
  await pool.end()
})

it('does not fall back on the open connections after a login has timed out', async () => {
  const { pool, finish } = await busyPool(20)
  await expect(pool.query('SELECT 1', [], 600_000)).rejects.toThrow('no connection within 20 ms')
  await finish()
  await pool.end()
})

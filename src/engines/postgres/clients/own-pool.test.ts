import { EventEmitter } from 'node:events'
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

import { EventEmitter } from 'node:events'
import { expect, it, vi } from 'vitest'
import { toEngineError } from '../errors.ts'
import { createPoolQuery } from './pg-pool.ts'

it('discards a connection that does not reply, and names the timeout setting', async () => {
  const release = vi.fn()
  const silent = Object.assign(new EventEmitter(), { query: () => new Promise(() => {}), release })
  const pool = {
    connect: (done: (error: unknown, connection: object) => void) => done(0, silent),
  }
  const query = createPoolQuery(pool, { timeoutMs: 60_000, isShared: false })
  const cause = await query('SELECT 1', [], 5).catch((error: unknown) => error)
  expect(release).toHaveBeenCalledWith(cause)
  expect(toEngineError({ operation: 'renew', lock: 'a' }, cause)).toMatchObject({
    outcome: 'unknown',
    transient: true,
    message: expect.stringMatching(
      /postgres: there was no reply within 5 ms .*commandTimeoutMs.*busy pooler/,
    ),
  })
})

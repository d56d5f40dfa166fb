import { connect } from 'holdfast'
import pg from 'pg'
import { expect, it } from 'vitest'
import { startPostgres } from '../../support/servers/postgres.ts'

it('frees the permits of 10,000 expired holders on a server with a small lock table', {
  tags: ['postgresql'],
}, async () => {
  const settings = ['max_connections=20', 'max_locks_per_transaction=10']
  await using server = await startPostgres({ settings })
  const holdfast = await connect(server.url, { ttlMs: 120_000, commandTimeoutMs: 30_000 })
  const semaphore = holdfast.semaphore('crowd', { capacity: 10_001 })
  const lease = await semaphore.acquire()
  const client = new pg.Client(server.url)
  await client.connect()
  // Acquiring this many leases one by one would take half a minute.
  await client.query(`
      INSERT INTO holdfast.holder
        SELECT lock, md5(n::text), joined + n, rest, permits, capacity, fence, granted_us,
          granted_us, min_hold_us, delay_us, about
        FROM holdfast.holder, generate_series(1, 10000) n;
      UPDATE holdfast.lock SET taken = 10001, joined = joined + 10000, quiet_us = granted_us`)
  const next = await semaphore.acquire({ permits: 10_000, timeoutMs: 30_000 })
  expect(lease.held).toBe(true)
  expect(await semaphore.tryAcquire()).toBeNull()
  await Promise.all([next.release(), lease.release()])
  await Promise.all([holdfast.close(), client.end()])
})

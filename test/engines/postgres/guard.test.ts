import { connect, createHoldfast, type Holdfast, type Lease, LeaseLostError } from 'holdfast'
import { guard, postgresSchema } from 'holdfast/postgres'
import { withTimeWindows } from 'holdfast/testing'
import pg from 'pg'
import { afterAll, afterEach, beforeAll, beforeEach, describe, expect, it } from 'vitest'
import { until } from '../../support/until.ts'
import { guardedOnce } from '../records/support.ts'
import { databases } from './databases.ts'

describe('guard', { tags: ['postgresql'] }, () => {
  const cluster = databases()
  let a: Holdfast
  let b: Holdfast
  let transaction: pg.Client
  const names = (function* () {
    for (let number = 1; ; number++) yield `stock:${number}`
  })()
  const uniqueName = (): string => names.next().value as string

  beforeAll(async () => {
    ;[a, b] = await Promise.all([connect(cluster.server.url), connect(cluster.server.url)])
  })
  afterAll(async () => {
    await Promise.all([a.close(), b.close()])
  })
  beforeEach(async () => {
    transaction = new pg.Client(cluster.server.url)
    await transaction.connect()
  })
  afterEach(async () => {
    await transaction.end()
  })

  it('blocks other callers until the transaction ends, even after the lease expires', async () => {
    const lease = await withTimeWindows(async ({ scale, openWindow }) => {
      await transaction.query('ROLLBACK; BEGIN')
      const beforeExpiry = openWindow(300 * scale)
      const guarded = await a.mutex(uniqueName()).acquire({ ttlMs: 300 * scale, renew: false })
      await beforeExpiry(() => guard(guarded, transaction))
      return guarded
    })
    const { name } = lease
    let granted = false
    const next = b
      .mutex(name)
      .acquire()
      .then((later) => {
        granted = true
        return later
      })
    await until(() => !lease.held, { what: 'the lease to end' })
    // By comparison, an unguarded lock is granted within milliseconds of its lease's expiry.
    const free = await a.mutex(uniqueName()).acquire({ ttlMs: 300, renew: false })
    await b.mutex(free.name).run(() => undefined)
    expect(granted).toBe(false)
    expect(await b.mutex(name).tryAcquire()).toBeNull()
    await transaction.query('COMMIT')
    const later = await next
    expect(later.fence).toBeGreaterThan(lease.fence)
    await later.release()
  })

  guardedOnce(async () => ({
    url: cluster.server.url,
    connection: transaction,
    guard: (lease) => guard(lease, transaction),
  }))

  it('names the engine of a lease that it cannot guard', async () => {
    await using holdfast = createHoldfast({ url: 'memory:', namespace: 'guard' })
    await using lease = await holdfast.mutex('a').acquire()
    Object.defineProperty(lease, 'engine', { value: { name: 'redis' } })
    const call = guard(lease, transaction)
    await expect(call).rejects.toThrow(TypeError)
    await expect(call).rejects.toThrow('lock "a" uses the redis engine')
  })

  it('accepts a lease whose engine is a wrapper with another name', async () => {
    await using lease = await a.mutex(uniqueName()).acquire()
    Object.defineProperty(lease, 'engine', { value: { name: 'traced' } })
    await transaction.query('BEGIN')
    await guard(lease, transaction)
    await lease.release()
    expect(await b.mutex(lease.name).tryAcquire()).toBeNull()
  })

  it("rejects a copy of a lease's fields", async () => {
    await using lease = await a.mutex(uniqueName()).acquire()
    const { name, identity, fence } = lease
    const copy = { name, identity, fence, assertHeld() {} } as unknown as Lease
    await expect(guard(copy, transaction)).rejects.toThrow('lease must be a lease of a lock')
  })

  it.each(['released', 'broken'])(
    'keeps a lock until the transaction ends if it was %s in the meantime',
    async (how) => {
      const name = uniqueName()
      const lease = await a.mutex(name).acquire()
      await transaction.query('BEGIN')
      await guard(lease, transaction)
      if (how === 'released') expect(await lease.release()).toBe(true)
      else await b.forceRelease(name)
      expect(await b.mutex(name).tryAcquire()).toBeNull()
      await transaction.query('ROLLBACK')
      await b.mutex(name).run(() => undefined, { timeoutMs: 5000 })
    },
  )

  it("keeps only the guarded holder's permits of a semaphore", async () => {
    const name = uniqueName()
    const options = { capacity: 3 }
    const lease = await a.semaphore(name, options).acquire({ permits: 2 })
    await transaction.query('BEGIN')
    await guard(lease, transaction)
    await lease.release()
    expect(await b.semaphore(name, options).tryAcquire({ permits: 2 })).toBeNull()
    await (await b.semaphore(name, options).tryAcquire({ permits: 1 }))?.release()
    await transaction.query('COMMIT')
    const all = await b.semaphore(name, options).acquire({ permits: 3, timeoutMs: 5000 })
    await all.release()
  })

  it.each(['READ COMMITTED', 'REPEATABLE READ', 'SERIALIZABLE'])(
    'rejects a lost lease under %s',
    async (level) => {
      const name = uniqueName()
      const lease = await a.mutex(name).acquire()
      await transaction.query(`BEGIN ISOLATION LEVEL ${level}`)
      await transaction.query('SELECT 1 FROM holdfast.lock')
      // The holder does not know yet.
      await b.forceRelease(name)
      const other = await b.mutex(name).acquire()
      const refusal = await guard(lease, transaction).catch((error: unknown) => error)
      if (level === 'READ COMMITTED') {
        expect(refusal).toBeInstanceOf(LeaseLostError)
        expect(refusal).toMatchObject({ reason: 'refused', fence: lease.fence, lock: name })
      } else {
        // The stale snapshot still shows the lease, so it must not be trusted.
        expect(refusal).toMatchObject({ code: '40001' })
      }
      await transaction.query('ROLLBACK')
      await other.release()
    },
  )

  it('does not delay renewals or other callers during a long transaction', async () => {
    for (const level of ['READ COMMITTED', 'REPEATABLE READ']) {
      const name = uniqueName()
      const lease = await a.mutex(name).acquire()
      await transaction.query(`BEGIN ISOLATION LEVEL ${level}`)
      await guard(lease, transaction)
      await lease.renew()
      expect(await b.mutex(name).tryAcquire()).toBeNull()
      await guard(lease, transaction).catch((error: unknown) => {
        // It was renewed since the snapshot.
        expect(error).toMatchObject({ code: '40001' })
      })
      await transaction.query('ROLLBACK')
      await lease.release()
    }
  })

  it('guards a read-only transaction', async () => {
    const lease = await a.mutex(uniqueName()).acquire()
    await transaction.query('BEGIN READ ONLY')
    await guard(lease, transaction)
    await transaction.query('COMMIT')
    expect(await lease.release()).toBe(true)
  })

  it('rejects a transaction on another database', async () => {
    const lease = await a.mutex(uniqueName()).acquire()
    const elsewhere = await cluster.database('elsewhere')
    const other = new pg.Client(elsewhere())
    await other.connect()
    await other.query('BEGIN')
    await expect(guard(lease, other)).rejects.toThrow(
      /must belong to the database that stores lock/,
    )
    await other.query('ROLLBACK')
    await other.query(postgresSchema())
    await other.query('BEGIN')
    await expect(guard(lease, other)).rejects.toThrow(/or belongs to another database/)
    await other.end()
    expect(await lease.release()).toBe(true)
  })

  it('rejects arguments that are not a transaction or not a held lease', async () => {
    const lease = await a.mutex(uniqueName()).acquire()
    await expect(guard(lease, transaction)).rejects.toThrow(/must be a transaction.* after BEGIN/)
    const context = { lease, signal: lease.signal, fence: lease.fence }
    await expect(guard(context as never, transaction)).rejects.toThrow('Pass its .lease property')
    const pool = new pg.Pool({ connectionString: cluster.server.url })
    await expect(guard(lease, pool)).rejects.toThrow(/must be a transaction/)
    await pool.end()
    await expect(guard({} as never, transaction)).rejects.toThrow(/must be a lease/)
    await expect(guard(lease, {} as never)).rejects.toThrow(
      /given an object. Pass a pg client after/,
    )
    await lease.release()
    await expect(guard(lease, transaction)).rejects.toBeInstanceOf(LeaseLostError)
  })
})

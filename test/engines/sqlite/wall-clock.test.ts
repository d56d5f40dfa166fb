// @module-tag isolated
import { connect, createHoldfast } from 'holdfast'
import { quorum } from 'holdfast/quorum'
import { connectSqlite, sqlite } from 'holdfast/sqlite'
import { afterEach, describe, expect, it, vi } from 'vitest'
import { until } from '../../support/until.ts'
import { scratch } from './support.ts'

afterEach(() => {
  vi.restoreAllMocks()
})

describe('a wall clock step while SQLite locks are in use', () => {
  it.each([3_600_000, -3_600_000])('of %d ms ends neither a lease nor a wait', async (stepMs) => {
    using files = scratch()
    await using holdfast = await connect(`sqlite:${files.path}`)
    const lease = await holdfast.mutex('a').acquire({ ttlMs: 60_000, renew: false })
    const waiting = holdfast.mutex('a').acquire({ timeoutMs: 600_000 })
    await until(async () => (await holdfast.inspect('a'))?.waiting === 1, { what: 'the waiter' })
    const { now } = Date
    vi.spyOn(Date, 'now').mockImplementation(() => now() + stepMs)
    expect(lease.held).toBe(true)
    expect(lease.remainingMs).toBeLessThanOrEqual(60_000)
    expect(await lease.renew()).toBeUndefined()
    expect(await lease.release()).toBe(true)
    expect((await waiting).held).toBe(true)
  })
})

describe('a quorum of SQLite files, after the wall clock has stepped forward', () => {
  function step(): void {
    const now = Date.now.bind(Date)
    vi.spyOn(Date, 'now').mockImplementation(() => now() + 3_600_000)
  }

  it('keeps its leases, and still grants', async () => {
    using files = scratch()
    const nodes = await Promise.all([1, 2, 3].map((node) => connectSqlite(files.path + node)))
    await using holdfast = createHoldfast({ engine: quorum(nodes) })
    await using lease = await holdfast.mutex('before').acquire({ ttlMs: 60_000 })
    step()
    expect(lease.held).toBe(true)
    await lease.renew()
    expect(await holdfast.mutex('after').run(() => 'work', { timeoutMs: 10_000 })).toBe('work')
  })

  it('still grants and renews if its nodes have different clocks', async () => {
    using files = scratch()
    const connected = await Promise.all([1, 2].map((node) => connectSqlite(files.path + node)))
    const nodes = [...connected, sqlite({ path: files.path })]
    await using holdfast = createHoldfast({ engine: quorum(nodes) })
    step()
    await using lease = await holdfast.mutex('after').acquire({ ttlMs: 60_000, timeoutMs: 10_000 })
    await lease.renew({ ttlMs: 120_000 })
    expect(lease.remainingMs).toBeGreaterThan(60_000)
    expect(lease.remainingMs).toBeLessThanOrEqual(120_000)
  })
})

// @module-tag isolated
import { connect } from 'holdfast'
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

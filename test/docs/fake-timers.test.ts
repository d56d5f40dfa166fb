// @module-tag redis
import { connect } from 'holdfast'
import { afterEach, expect, it, vi } from 'vitest'
import { startServer } from '../support/servers.ts'

afterEach(() => {
  vi.useRealTimers()
})

it('renews a memory lock through an hour of fake time', async () => {
  vi.useFakeTimers()
  const holdfast = await connect('memory:')
  const renewed = await holdfast.mutex('kept').acquire({ ttlMs: 60_000 })
  const left = await holdfast.mutex('left').acquire({ ttlMs: 60_000, renew: false })
  await vi.advanceTimersByTimeAsync(3_600_000)
  expect([renewed.held, left.held]).toEqual([true, false])
  await holdfast.close()
})

it('keeps Redis locks on real time under fake timers', async () => {
  await using server = await startServer()
  vi.useFakeTimers()
  const holdfast = await connect(server.url)
  const lease = await holdfast.mutex('m').acquire({ ttlMs: 60_000, renew: false })
  await vi.advanceTimersByTimeAsync(3_600_000)
  expect(lease.held).toBe(true)
  await lease.release()
  await holdfast.close()
  vi.useRealTimers()
})

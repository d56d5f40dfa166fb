import { connect } from 'holdfast'
import { afterEach, expect, it, vi } from 'vitest'

afterEach(() => {
  vi.restoreAllMocks()
})

it('admits no second holder if the wall clock jumps forward', async () => {
  await using holdfast = await connect('memory:')
  const lease = await holdfast.mutex('m').acquire()
  const { now } = Date
  vi.spyOn(Date, 'now').mockImplementation(() => now() + 3_600_000)
  expect(await holdfast.mutex('m').tryAcquire()).toBeNull()
  expect(lease.held).toBe(true)
  await lease.release()
})

it('admits no second holder if the holder blocks the event loop beyond its TTL', async () => {
  await using holdfast = await connect('memory:')
  await using other = await connect('memory:')
  const lease = await holdfast.mutex('m').acquire({ ttlMs: 500 })
  const next = other.mutex('m').acquire()
  for (let time = 0; time < 3; time++) {
    const endMs = performance.now() + 700
    while (performance.now() < endMs);
    expect(lease.held).toBe(true)
    await lease.renew()
    expect(await other.mutex('m').tryAcquire()).toBeNull()
  }
  expect(await lease.release()).toBe(true)
  expect((await next).held).toBe(true)
})

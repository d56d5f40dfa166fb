// @module-tag mocks
import { afterEach, beforeEach, expect, it, vi } from 'vitest'
import type { Connection, Statement } from './driver.ts'
import { Pool } from './pool.ts'

vi.mock('../kit/index.ts', async (original) => {
  const { programClock } = await import('../../system/clock.ts')
  return { ...(await original<object>()), systemClock: programClock }
})

beforeEach(() => void vi.useFakeTimers())
afterEach(() => void vi.useRealTimers())

/** A pool of five on a server whose statement `SLEEP n` takes n milliseconds. */
function setUp() {
  const server = { open: 0, logins: 0, quits: 0, refusal: undefined as Error | undefined }
  const createConnection = (): Connection => {
    const { refusal } = server
    let isOpen = refusal === undefined
    server.logins += 1
    if (isOpen) server.open += 1
    const destroy = (): void => {
      if (isOpen) server.open -= 1
      isOpen = false
    }
    return {
      stream: { destroyed: false, writableLength: 0, once() {}, destroy },
      packetParser: { execute() {} },
      query(sql: Statement, callback) {
        const ms = Number(/^SLEEP (\d+)/.exec(sql as string)?.[1] ?? 1)
        setTimeout(() => callback(refusal ?? null, [{ session: 'a' }]), ms)
      },
      on() {},
      end(callback) {
        callback()
        if (isOpen) server.quits += 1
      },
      destroy,
    }
  }
  const options = { settings: () => ({}), size: 5, connectTimeoutMs: 10_000, setUp: [] }
  const pool = new Pool({ driver: { createConnection }, ...options })
  const query = (ms: number, signal = new AbortController().signal): Promise<string> =>
    pool.query(`SLEEP ${ms}`, signal).then(
      () => 'served',
      (error: Error) => String((error.cause as Error | undefined) ?? error),
    )
  const burst = async (): Promise<Set<string>> => {
    const replies = Promise.all(Array.from({ length: 20 }, () => query(10)))
    await vi.advanceTimersByTimeAsync(1000)
    return new Set(await replies)
  }
  return { server, pool, query, burst }
}

const FULL = Object.assign(new Error('Too many connections'), { errno: 1040 })

it('closes all but one connection 10 to 20 s after a burst, even if single calls continue', async () => {
  const { server, query, burst } = setUp()
  await burst()
  const counts: number[] = []
  for (let step = 0; step < 2; step++) {
    await Promise.all([query(10), vi.advanceTimersByTimeAsync(9600)])
    counts.push(server.open)
  }
  expect(counts).toEqual([5, 1])
  await vi.advanceTimersByTimeAsync(3_600_000)
  expect(server).toMatchObject({ open: 1, logins: 5, quits: 4 })
  expect(vi.getTimerCount()).toBe(0)
})

it('keeps the connections that bursts use, and leaves no timer when it closes', async () => {
  const { server, pool, burst } = setUp()
  for (let round = 0; round < 10; round++) {
    await burst()
    await vi.advanceTimersByTimeAsync(8000)
  }
  expect(server).toMatchObject({ open: 5, logins: 5 })
  await pool.close()
  expect(vi.getTimerCount()).toBe(0)
})

it('serves a burst on its open connection while logins are refused, and grows afterwards', async () => {
  const { server, query, burst } = setUp()
  await Promise.all([query(1), vi.advanceTimersByTimeAsync(100)])
  server.refusal = FULL
  expect(await burst()).toEqual(new Set(['served']))
  expect(server).toMatchObject({ open: 1, logins: 5 })
  server.refusal = undefined
  await vi.advanceTimersByTimeAsync(5000)
  await burst()
  expect(server.open).toBe(5)
})

it('does not repeat refused logins after a request has timed out behind the open connection', async () => {
  const { server, query } = setUp()
  const timeout = new AbortController()
  await Promise.all([query(1), vi.advanceTimersByTimeAsync(100)])
  server.refusal = FULL
  const replies = Promise.all([query(3000), query(1, timeout.signal), query(1)])
  await vi.advanceTimersByTimeAsync(1000)
  timeout.abort(new Error('timed out'))
  const later = query(1)
  await vi.advanceTimersByTimeAsync(3000)
  expect([...(await replies), await later]).toEqual([
    'served',
    'Error: timed out',
    'served',
    'served',
  ])
  expect(server.logins).toBe(3)
})

it('reports a refused login at once if no connection is open', async () => {
  const { server, burst } = setUp()
  server.refusal = FULL
  expect(await burst()).toEqual(new Set(['Error: Too many connections']))
})

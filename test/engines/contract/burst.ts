import { connect } from 'holdfast'
import { expect, it } from 'vitest'
import { range } from '../../support/load/load.ts'
import { until } from '../../support/until.ts'

/** More calls than are sent to the engine at once, so that some wait in the process. */
const CALLS = 1500

const SLOW = { timeoutMs: 120_000, everyMs: 50 }

/** What every engine with a queue guarantees under load. */
export function burstTests(url: () => string): void {
  const open = () => connect(url(), { ttlMs: 120_000, requestTimeoutMs: 60_000 })

  it('serves a burst in call order, ahead of a later call from another process', async () => {
    await using holdfast = await open()
    await using other = await open()
    const gate = await other.mutex('burst').acquire()
    const order: number[] = []
    const startedAt = performance.now()
    const calls = range(CALLS).map((call) => holdfast.mutex('burst').run(() => order.push(call)))
    const waiting = async () => (await other.inspect('burst'))?.waiting
    const waitedMs = async () => (await other.inspect('burst'))?.waiters[0]?.waitedMs ?? 0
    await until(async () => (await waiting()) === 1100, {
      ...SLOW,
      what: 'the first calls to queue',
    })
    // The tickets of deferred calls err late, by the latency of a request.
    const errorMs = performance.now() - startedAt
    await until(async () => (await waitedMs()) > 2 * errorMs, { ...SLOW, what: 'time to pass' })
    calls.push(other.mutex('burst').run(() => order.push(CALLS)))
    await until(async () => (await waiting()) === 1101, {
      ...SLOW,
      what: 'the later call to queue',
    })
    await gate.release()
    await Promise.all(calls)
    expect(order).toEqual(range(CALLS + 1))
  })

  it('grants a tryAcquire that directly follows a cancelled wait and a release', async () => {
    await using holdfast = await open()
    const mutex = holdfast.mutex('cancelled')
    for (const _ of range(20)) {
      const lease = await mutex.acquire()
      const controller = new AbortController()
      const waiting = mutex.acquire({ signal: controller.signal }).catch(() => 'cancelled')
      controller.abort()
      const [, next] = await Promise.all([lease.release(), mutex.tryAcquire()])
      expect([await waiting, await next?.release()]).toEqual(['cancelled', true])
    }
  })

  it('acquires thousands of locks at once, and releases them all on close', async () => {
    await using observer = await open()
    const holdfast = await connect(url(), { ttlMs: 120_000, closeTimeoutMs: 60_000 })
    await Promise.all(range(2 * CALLS).map((at) => holdfast.mutex(`many:${at}`).acquire()))
    await holdfast.close()
    const held: string[] = []
    for await (const name of observer.names({ prefix: 'many:' })) held.push(name)
    expect(held).toEqual([])
  })
}

import type { Holdfast } from 'holdfast'
import { expect, it } from 'vitest'
import { until } from '../../support/until.ts'
import { open } from '../records/support.ts'

const LENGTH = 300

/** Declares the tests that a lower limit on one process's queue entries would fail. */
export function longQueueTests(newUrl: () => Promise<string>): void {
  type Queue = (holdfast: Holdfast, work: () => unknown) => Promise<unknown>

  /** A call of the kind `exclusive` holds the lock while the queue forms, and another comes last. */
  async function expectOrder(queued: Queue, exclusive: Queue): Promise<void> {
    const url = await newUrl()
    const [batch, other] = [await open(url), await open(url)]
    const untilWaiting = (count: number) =>
      until(async () => (await other.inspect('long'))?.waiting === count, {
        what: `${count} waiters`,
        timeoutMs: 60_000,
        everyMs: 100,
      })
    const order: string[] = []
    const calls: Promise<unknown>[] = []
    const late = await open(url)
    await exclusive(other, async () => {
      while (calls.length < LENGTH) calls.push(queued(batch, () => order.push('batch')))
      await untilWaiting(LENGTH)
      calls.push(exclusive(late, () => order.push('late')))
      await untilWaiting(LENGTH + 1)
    })
    await Promise.all(calls)
    expect(order.indexOf('late')).toBe(LENGTH)
  }

  it('lists hundreds of waiters for permits, and serves them before a later call', () => {
    const lock = (holdfast: Holdfast) => holdfast.semaphore('long', { capacity: LENGTH })
    return expectOrder(
      (holdfast, work) => lock(holdfast).run(work),
      (holdfast, work) => lock(holdfast).run(work, { permits: LENGTH }),
    )
  })

  it('serves hundreds of readers before a later writer', { tags: ['full'] }, () =>
    expectOrder(
      (holdfast, work) => holdfast.readWriteLock('long').read.run(work),
      (holdfast, work) => holdfast.readWriteLock('long').write.run(work),
    ),
  )

  it('serves hundreds of waiters for a mutex before a later one', { tags: ['full'] }, () => {
    const run: Queue = (holdfast, work) => holdfast.mutex('long').run(work)
    return expectOrder(run, run)
  })
}

import { expect, it } from 'vitest'
import { acquire, queueEntry, renew } from '../../../src/testing/contract/steps.ts'
import { behindRelay } from '../../support/network/relayed.ts'
import { open } from '../records/support.ts'

interface Database {
  readonly url: string
  /** All stored entries and snapshots. */
  readonly stored: () => Promise<string>
}

/** Opens a Holdfast behind a relay that counts bytes. */
async function openMetered(target: string) {
  const { url, bytes } = await behindRelay(target)
  return { holdfast: await open(url), bytes }
}

/** Declares the tests of what a built-in store transfers and keeps. */
export function trafficTests(database: () => Promise<Database>): void {
  it.each([90, 900])('receives only the changes of a lock with %i holders', async (count) => {
    const { url } = await database()
    const [other, { holdfast, bytes }] = [await open(url), await openMetered(url)]
    const shape = { kind: 'semaphore', capacity: 1000 } as const
    const entry = () => queueEntry('pool', { shape, ttlMs: 600_000 })
    await Promise.all(Array.from({ length: count }, () => acquire(other.engine, entry())))
    const own = entry()
    await acquire(holdfast.engine, own)
    const costs: number[] = []
    for (let round = 1; round <= 30; round++) {
      const before = bytes.fromServer
      await acquire(other.engine, entry())
      expect((await holdfast.engine.inspect('pool'))?.holders).toHaveLength(count + 1 + round)
      await renew(holdfast.engine, own)
      costs.push(bytes.fromServer - before)
    }
    // A compaction by the other process can force one whole read.
    expect(costs.filter((cost) => cost < 4000).length).toBeGreaterThan(22)
  })

  it('reads several logs from their own positions', async () => {
    const { engine } = await open((await database()).url)
    const about = 'x'.repeat(3000)
    const [long, ended] = [queueEntry('$long', { about }), queueEntry('ended', { about })]
    for (const entry of [long, ended, queueEntry('short')]) await acquire(engine, entry)
    await engine.release(ended)
    expect((await engine.list({ prefix: '', limit: 9 })).names).toEqual(['$long', 'short'])
  })

  it.each([90_000, 900_000])('sends and keeps a result of %i bytes once', async (length) => {
    const { url, stored } = await database()
    const { holdfast, bytes } = await openMetered(url)
    const before = { ...bytes }
    const value = 'personal'.padEnd(length)
    await holdfast.once('key', () => value)
    // MySQL receives it in Base64.
    expect(bytes.fromClients - before.fromClients).toBeLessThan(length * 1.8)
    expect(bytes.fromServer - before.fromServer).toBeLessThan(40_000)
    expect((await stored()).split('personal')).toHaveLength(2)
    expect(await (await open(url)).once('key', () => 'again')).toBe(value)
    expect(await holdfast.forgetResult('key')).toBe(true)
    expect((await stored()).includes('personal')).toBe(false)
  })
}

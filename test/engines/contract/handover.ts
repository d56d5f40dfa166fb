import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Lease } from 'holdfast'
import { expect, it } from 'vitest'
import { range } from '../../support/load/load.ts'
import { until } from '../../support/until.ts'

const SLOW = { timeoutMs: 60_000, everyMs: 20 }

/** Handover with default options, on a real server. */
export function handoverTests(newUrl: () => string | Promise<string>): void {
  it('hands over a mutex that is behind, and force-releases a stuck call by its token', async () => {
    const url = await newUrl()
    await using holdfast = await connect(url)
    await using operator = await connect(url)
    // As on a distant server, handoffs limit the lock.
    const { engine } = holdfast.runtime
    const release = engine.release.bind(engine)
    engine.release = (...args) => sleep(20).then(() => release(...args))
    const leases: Lease[] = []
    const entryOf = (at: number) => leases.at(at)?.keepAlive.entry.identity
    let stuck: Lease | undefined
    const { promise: freed, resolve } = Promise.withResolvers<void>()
    const work = (lease: Lease) => {
      leases.push(lease)
      if (stuck !== undefined || entryOf(-1) !== entryOf(-3)) return undefined
      stuck = lease
      return freed
    }
    const isOver = () => stuck !== undefined
    const loop = async () => {
      while (!isOver()) await holdfast.mutex('busy').run(work)
    }
    const outcomes = Promise.allSettled(range(24).map(loop))
    const { fence } = await until(() => stuck, { ...SLOW, what: 'two handovers' })
    const token = async () => (await operator.inspect('busy'))?.holders[0]?.fence
    await until(async () => (await token()) === fence + 200, { ...SLOW, what: 'the confirmation' })
    expect((await operator.forceRelease('busy', { only: [fence - 1] })).broken).toEqual([])
    expect((await operator.forceRelease('busy', { only: [fence] })).broken).toHaveLength(1)
    await until(() => leases.at(-1) !== stuck, { ...SLOW, what: 'the next grant' })
    resolve()
    const failures = (await outcomes).filter((outcome) => outcome.status === 'rejected')
    expect(failures).toMatchObject([{ reason: { code: 'HOLDFAST_LEASE_LOST', fence } }])
    const fences = leases.map((lease) => lease.fence)
    expect(fences).toEqual([...new Set(fences)].sort((a, b) => a - b))
  })
}

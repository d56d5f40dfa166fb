// @module-tag postgresql
/** A statement that keeps its connection after a timeout can reach the server after its retry. */

import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Holdfast } from 'holdfast'
import { expect, it, onTestFinished } from 'vitest'
import { inStallWindow } from '../../support/timing.ts'
import { databases } from './databases.ts'
import { interceptedPool } from './intercepted-pool.ts'
import { behindSlowRelay } from './slow-relay.ts'

const { database } = databases()
const OPTIONS = { ttlMs: 30_000, requestTimeoutMs: 30_000, direct: false } as const

/** An instance whose first two calls of an SQL function wait for `deliver`, and another instance. */
async function holdBack(name: string, commandTimeoutMs: number) {
  const url = (await database('late'))()
  const other = await connect(url, OPTIONS)
  const relay = await behindSlowRelay(url)
  const isCall = (statement: string) => statement.includes(`holdfast.${name}_`)
  const replies: Promise<unknown>[] = []
  const pool = interceptedPool(
    relay.url,
    (statement, send) => {
      const reply = send()
      if (isCall(statement)) replies.push(reply)
      return reply
    },
    { max: 3 },
  )
  const holdfast = await connect(pool, { ...OPTIONS, commandTimeoutMs })
  onTestFinished(async () => void (await Promise.all([holdfast.close(), other.close()])))
  const heldBack: (() => void)[] = []
  relay.delay = (statement) =>
    isCall(statement) && heldBack.length < 2
      ? new Promise<void>((resolve) => heldBack.push(resolve))
      : undefined
  /** Resolves to the number of late replies. */
  async function deliver(): Promise<number> {
    expect(heldBack).toHaveLength(2)
    for (const send of heldBack) send()
    const outcomes = await Promise.allSettled(replies.slice(0, 2))
    return outcomes.filter(({ status }) => status === 'fulfilled').length
  }
  return { holdfast, other, relay, deliver }
}

/** Lets a statement arrive after `steps` has ended, and returns the other instance. */
function overtake(name: string, steps: (holdfast: Holdfast) => Promise<unknown>) {
  return inStallWindow(500, async (scale) => {
    const { holdfast, other, deliver } = await holdBack(name, 1000 * scale)
    await steps(holdfast)
    expect(await deliver()).toBeGreaterThan(0)
    return other
  })
}

it('does not acquire a lock under a deadline that a slow reply has extended', async () => {
  const { holdfast, other, relay, deliver } = await holdBack('acquire', 1000)
  const { delay } = relay
  // The first acquire then waits so long that its retry can keep its connection too.
  relay.delay = () => sleep(4600)
  await holdfast.inspect('a')
  relay.delay = delay
  await holdfast.mutex('a').run(() => {})
  await deliver()
  expect(await other.mutex('a').tryAcquire()).not.toBeNull()
})

it('does not acquire a lock that its retry has released', async () => {
  const other = await overtake('acquire', (holdfast) => holdfast.mutex('a').run(() => {}))
  expect(await other.mutex('a').tryAcquire()).not.toBeNull()
})

it("does not release the process's next lease", async () => {
  const other = await overtake('release', async (holdfast) => {
    await holdfast.mutex('a').run(() => {})
    await holdfast.mutex('a').acquire()
  })
  expect(await other.mutex('a').tryAcquire()).toBeNull()
})

it('does not release a lock that its owner has acquired again', async () => {
  const other = await overtake('release', async (holdfast) => {
    const lock = holdfast.mutex('a').ownedBy('ann')
    await lock.acquire({ ttlMs: 60_000 })
    await lock.release()
    await lock.acquire({ ttlMs: 60_000 })
  })
  expect(await other.mutex('a').tryAcquire()).toBeNull()
})

it('does not shorten a lease', async () => {
  const other = await overtake('renew', async (holdfast) => {
    const lease = await holdfast.mutex('a').acquire({ renew: false })
    await lease.renew()
    await lease.renew({ ttlMs: 600_000 })
  })
  expect((await other.inspect('a'))?.holders[0]?.ttlMs).toBeGreaterThan(OPTIONS.ttlMs)
})

it('does not restore a result that was forgotten', async () => {
  const other = await overtake('write_record', async (holdfast) => {
    await holdfast.once('a', () => 'first')
    await holdfast.forgetResult('a')
  })
  expect(await other.once('a', () => 'second')).toBe('second')
})

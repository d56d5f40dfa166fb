// @module-tag postgresql
/** A statement that keeps its connection after a timeout can reach the server after its retry. */
import { connect, type Holdfast } from 'holdfast'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { inStallWindow } from '../../support/timing.ts'
import { until } from '../../support/until.ts'
import { databases } from './databases.ts'
import { behindSlowRelay } from './slow-relay.ts'

const { database } = databases()
const OPTIONS = { ttlMs: 30_000, requestTimeoutMs: 30_000, direct: false } as const

/** An instance whose first two calls of an SQL function wait for `deliver`, and another instance. */
async function holdBack(name: string, commandTimeoutMs: number) {
  const url = (await database('late'))()
  const other = await connect(url, OPTIONS)
  const relay = await behindSlowRelay(url)
  const pool = new pg.Pool({ connectionString: relay.url, max: 3 })
  const holdfast = await connect(pool, { ...OPTIONS, commandTimeoutMs })
  onTestFinished(async () => {
    await Promise.all([holdfast.close(), other.close()])
    await pool.end()
  })
  const heldBack: (() => void)[] = []
  relay.delay = (statement) =>
    statement.includes(`holdfast.${name}_`) && heldBack.length < 2
      ? new Promise<void>((resolve) => heldBack.push(resolve))
      : undefined
  const whenIdle = () => until(() => pool.idleCount === pool.totalCount, { what: 'late replies' })
  /** Resolves to the number of late replies. */
  async function deliver(): Promise<number> {
    expect(heldBack).toHaveLength(2)
    let replies = 0
    pool.on('release', (error) => void (error || replies++))
    for (const send of heldBack) send()
    await whenIdle()
    return replies
  }
  return { holdfast, other, pool, deliver, whenIdle }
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

it('does not acquire a lock under a deadline that a full pool has extended', async () => {
  const { holdfast, other, pool, deliver, whenIdle } = await holdBack('acquire', 1000)
  const load = [1, 2, 3].map(() => pool.query('SELECT pg_sleep(4)'))
  await Promise.all([...load, expect(holdfast.engine.inspect('a')).rejects.toThrow('no reply')])
  await whenIdle()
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

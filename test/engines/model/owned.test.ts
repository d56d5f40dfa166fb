// @module-tag isolated
import { fileURLToPath } from 'node:url'
import * as fc from 'fast-check'
import { connect, type Holdfast } from 'holdfast'
import { afterAll, beforeAll, describe, expect, it } from 'vitest'
import { sleep } from '../../../src/core/contract/clock.ts'
import { freshName } from '../../../src/testing/contract/steps.ts'
import { Program } from '../../support/processes/program.ts'
import { seed as chooseSeed } from '../../support/random.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { startServer } from '../../support/servers/servers.ts'
import { rig, watch } from '../../support/simulation/rig.ts'
import { until } from '../../support/until.ts'
import { scratch } from '../sqlite/support.ts'

const RUNS = Number(process.env['HOLDFAST_MODEL_RUNS'] ?? 20)
const HOUR_MS = 3_600_000
const WORKER = fileURLToPath(new URL('owned-worker.mjs', import.meta.url))

const step = fc.record({
  action: fc.constantFrom('acquire', 'race', 'extend', 'release', 'lease', 'force', 'reconnect'),
  owner: fc.constantFrom('ann', 'b"ob\0 ü'),
  process: fc.constantFrom(0, 1),
  hours: fc.constantFrom(1, 2, 500),
})

function describeOwnedLocks(
  start: () => Promise<{ url: string } & AsyncDisposable>,
  isShared = true,
): void {
  let server: Awaited<ReturnType<typeof start>>
  let clients: [Holdfast, Holdfast]
  let other: Holdfast
  // The fractions check that every engine receives whole numbers.
  const open = () => connect(server.url, { commandTimeoutMs: 20_000.5, requestTimeoutMs: 30_000.5 })
  beforeAll(async () => {
    server = await start()
    other = await open()
    clients = [await open(), await open()]
  })
  afterAll(async () => {
    for (const client of [other, ...clients]) await client.close()
    await server[Symbol.asyncDispose]()
  })

  it('agrees with a model of one holder, its fencing token and its TTL', async () => {
    const property = fc.property(
      fc.array(step, { minLength: 15, maxLength: 25 }),
      async (steps) => {
        const name = freshName()
        let holder: { owner?: string; hours: number } | undefined
        let fence = 0
        for (const { action, owner, process, hours } of steps) {
          const lock = clients[process].mutex(name).ownedBy(owner)
          const options = { ttlMs: hours * HOUR_MS + 0.5 }
          const owns = holder?.owner === owner
          if (action === 'reconnect') {
            await clients[process].close()
            clients[process] = await open()
          } else if (action === 'force') {
            await other.forceRelease(name)
            holder = undefined
          } else if (action === 'release') {
            expect(await lock.release()).toBe(owns)
            if (owns) holder = undefined
          } else if (action === 'lease') {
            const lease = await other.mutex(name).tryAcquire(options)
            expect(lease !== null).toBe(holder === undefined)
            if (lease !== null) [holder, fence] = [{ hours }, lease.fence]
          } else {
            const callers =
              action === 'race' ? clients.map((each) => each.mutex(name).ownedBy(owner)) : [lock]
            const results = await Promise.all(
              callers.map((each) =>
                action === 'extend' ? each.extend(options) : each.tryAcquire(options),
              ),
            )
            const isNew = holder === undefined && action !== 'extend'
            if (isNew) {
              expect(results[0]?.fence).toBeGreaterThan(fence)
              fence = results[0]?.fence as number
            }
            if (isNew || owns) holder = { owner, hours: Math.max(hours, holder?.hours ?? 0) }
            expect(results).toMatchObject(callers.map(() => (isNew || owns ? { fence } : null)))
          }
          const actual = (await other.inspect(name))?.holders[0]
          expect(
            actual && {
              owner: actual.about.owner,
              hours: Math.round(actual.ttlMs / HOUR_MS),
              fence: actual.fence,
            },
          ).toEqual(holder && { ...holder, fence })
        }
      },
    )
    await fc.assert(property, {
      numRuns: RUNS,
      seed: chooseSeed(import.meta.url),
      endOnFailure: true,
    })
  })

  if (!isShared) return
  it('grants two waiting processes of one owner, and keeps the lock after both exit', async () => {
    const mutex = other.mutex(freshName())
    const held = await mutex.acquire()
    await using first = new Program(WORKER, [server.url, mutex.name])
    await using second = new Program(WORKER, [server.url, mutex.name])
    await until(async () => (await other.inspect(mutex.name))?.waiting === 2, {
      what: 'two waiters',
      timeoutMs: 60_000,
      everyMs: 50,
    })
    await held.release()
    const fence = Number((await first.waitForLine(/^\d+$/))[0])
    await second.waitForLine(new RegExp(`^${fence}$`))
    expect(await first.end('SIGTERM')).toBe(0)
    await second.end('SIGKILL')
    // Long enough for SQLite to notice that a holder's process has exited.
    await using newcomer = await open()
    await expect(newcomer.mutex(mutex.name).acquire({ timeoutMs: 1000 })).rejects.toThrow()
    expect(await mutex.ownedBy('ann').extend()).toMatchObject({ fence })
    expect(await mutex.ownedBy('ann').release()).toBe(true)
    await mutex.run(() => undefined)
  })
}

describe('Redis', { tags: ['redis'] }, () => describeOwnedLocks(startServer))
describe('PostgreSQL', { tags: ['postgresql'] }, () => describeOwnedLocks(startPostgres))
describe('memory', () =>
  describeOwnedLocks(
    async () => ({ url: 'memory:', [Symbol.asyncDispose]: async () => {} }),
    false,
  ))
describe('SQLite', () =>
  describeOwnedLocks(async () => {
    const files = scratch()
    return {
      url: `sqlite:${files.path}`,
      [Symbol.asyncDispose]: async () => files[Symbol.dispose](),
    }
  }))

it('keeps every reported grant while requests are lost, late or duplicated', async () => {
  let grants = 0
  const first = chooseSeed(import.meta.url)
  for (let seed = first; seed < first + RUNS; seed++) {
    const { clock, process, store } = rig(seed)
    const plan = [{ loseRequest: 0.1, loseReply: 0.1, late: 0.1, duplicate: 0.1, delayMs: 50 }]
    const work = async (owner: string): Promise<void> => {
      const locks = [1, 2, 3].map(() =>
        process({ plan, requestTimeoutMs: 1500 }).holdfast.mutex('m').ownedBy(owner),
      )
      for (let round = 0; round < 5; round++) {
        const calls = await Promise.allSettled(
          locks.map((lock, index) => lock.acquire({ ttlMs: HOUR_MS, timeoutMs: index * 3000 })),
        )
        // Lets the cleanup of the failed calls arrive.
        await sleep(clock, 3000)
        for (const call of calls) {
          if (call.status === 'rejected') continue
          grants += 1
          expect(store.inspect('m')?.holders).toMatchObject([
            { fence: call.value.fence, about: JSON.stringify({ owner }) },
          ])
        }
        await Promise.allSettled(locks.map((lock) => lock.release()))
        // A release that timed out may still take effect.
        await sleep(clock, 1100)
      }
    }
    const outcome = watch(Promise.all([work('ann'), work('bob')]))
    await clock.advance(300_000)
    expect([outcome.settled, outcome.error], `seed ${seed}`).toEqual([true, undefined])
  }
  expect(grants).toBeGreaterThan(3 * RUNS)
})

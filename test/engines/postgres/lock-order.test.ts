// @module-tag postgresql
import { setTimeout as sleep } from 'node:timers/promises'
import { connect, type Holdfast } from 'holdfast'
import { postgresSchema } from 'holdfast/postgres'
import pg from 'pg'
import { describe, expect, it, onTestFinished } from 'vitest'
import { acquire, enqueue, queueEntry } from '../../../src/testing/contract/steps.ts'
import { startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'
import { databases, releasedSchema } from './databases.ts'
import { olderLibrary, openOlder } from './older-process.ts'
import { openEngine, sql, untilTrue } from './recovery/helpers.ts'

/** Has the same effect on the state as a clean restart. */
const RESTART = "UPDATE holdfast.state SET started = '2000-01-01'"

async function openClient(url: string): Promise<pg.Client> {
  const client = new pg.Client(url).on('error', () => {})
  await client.connect()
  onTestFinished(() => client.end())
  return client
}

function untilBlocked(url: string, count: number): Promise<void> {
  const blocked = "datname = current_database() AND wait_event_type = 'Lock'"
  return untilTrue(url, `count(*) = ${count} FROM pg_stat_activity WHERE ${blocked}`)
}

// Disposing of a server fails if it has logged a deadlock.
describe('the lock order', () => {
  const cluster = databases()

  it('fails a test whose server logs a deadlock', async () => {
    const server = await startPostgres({ settings: ['deadlock_timeout=10ms'] })
    const [a, b] = [await openClient(server.url), await openClient(server.url)]
    const lock = (client: pg.Client, key: number) =>
      client.query(`SELECT pg_advisory_xact_lock(${key})`)
    await a.query('BEGIN; SELECT pg_advisory_xact_lock(1)')
    await b.query('BEGIN; SELECT pg_advisory_xact_lock(2)')
    await Promise.allSettled([lock(a, 2), lock(b, 1)])
    await expect(server[Symbol.asyncDispose]()).rejects.toThrow(/deadlock detected/)
  })

  it('locks no lock row while waiting for verification', async () => {
    const url = (await cluster.database('order'))()
    const engine = openEngine(url)
    const holders = ['release', 'renew', 'join', 'a', 'b', 'inspect'].map((name) =>
      queueEntry(name),
    )
    for (const holder of holders) {
      await acquire(engine, holder)
      await enqueue(openEngine(url), queueEntry(holder.name))
    }
    const [released, renewed, , a, b] = holders
    const others = Array.from({ length: 4 }, () => openEngine(url))
    for (const other of others) await other.whenConnected?.()
    await sql(url, RESTART)
    const verifier = await openClient(url)
    await verifier.query('BEGIN; SELECT holdfast.verify_1()')
    const calls = [
      engine.release(released!),
      others[0]!.renew([renewed!]),
      enqueue(others[1]!, queueEntry('join')),
      others[2]!.release(a!),
      others[2]!.release(b!),
      others[3]!.inspect('inspect'),
    ]
    await untilBlocked(url, 5)
    await verifier.query("SELECT 1 FROM holdfast.lock WHERE name <> '' FOR UPDATE NOWAIT; COMMIT")
    await Promise.all(calls)
  })

  it('does not keep state or meta locked if another call has verified them first', async () => {
    const url = (await cluster.database('order'))()
    await acquire(openEngine(url), queueEntry('a'))
    await sql(url, RESTART)
    const [first, second] = [await openClient(url), await openClient(url)]
    await first.query('BEGIN; SELECT holdfast.verify_1()')
    const verified = second.query('BEGIN; SELECT holdfast.verify_1()')
    await untilBlocked(url, 1)
    await first.query('COMMIT')
    await verified
    await first.query('SELECT 1 FROM holdfast.state, holdfast.meta FOR UPDATE NOWAIT')
  })

  it('lets a recovery yield to a call that was already running', async () => {
    const url = (await cluster.database('order'))()
    await acquire(openEngine(url), queueEntry('a'))
    const running = await openClient(url)
    await running.query("BEGIN; SELECT 1 FROM holdfast.lock WHERE name = 'a' FOR UPDATE")
    await sql(url, 'UPDATE holdfast.meta SET id = 1')
    await expect(sql(url, 'SELECT holdfast.verify_1()')).rejects.toMatchObject({ code: '55P03' })
  })

  /** Contends for every kind of lock while `disturb` runs, and before and after it. */
  async function underTraffic(
    url: string,
    disturb: () => Promise<unknown>,
    open = connect,
  ): Promise<void> {
    const options = { ttlMs: 60_000, commandTimeoutMs: 30_000, requestTimeoutMs: 60_000 }
    const instances = await Promise.all([1, 2, 3, 4].map(() => open(url, options)))
    const bystander = await instances[0]!.mutex('bystander').acquire()
    const inside = new Set<number>()
    const fences = new Map<number, number>()
    let [runs, isOver] = [0, false]
    const work = async (holdfast: Holdfast, first: number) => {
      for (let turn = first; !isOver; turn++) {
        const index = turn % 6
        const lock =
          index < 4 ? holdfast.mutex(`${index}`) : holdfast.semaphore(`${index}`, { capacity: 1 })
        await lock.run(async ({ fence }) => {
          expect(inside.has(index)).toBe(false)
          expect(fence).toBeGreaterThan(fences.get(index) ?? 0)
          fences.set(index, fence)
          inside.add(index)
          await sleep(2)
          inside.delete(index)
          runs += 1
        })
      }
    }
    const workers = Promise.all(instances.flatMap((one) => [0, 1, 3, 4].map((at) => work(one, at))))
    const progress = (target = runs + 100) =>
      Promise.race([workers, until(() => runs > target, { what: 'progress', timeoutMs: 60_000 })])
    try {
      await progress()
      await disturb()
      await progress()
    } finally {
      isOver = true
    }
    await workers
    expect(await bystander.release()).toBe(true)
    await Promise.all(instances.map((one) => one.close()))
  }

  it('prevents deadlocks during clean restarts under contention', async () => {
    await using server = await startPostgres()
    await underTraffic(server.url, async () => {
      for (const _ of [1, 2]) {
        await server.stop('shutdown')
        await server.start()
        await untilTrue(server.url, 'started = pg_postmaster_start_time() FROM holdfast.state')
      }
    })
  })

  it.each([2, 3, 4])(
    'prevents deadlocks during an upgrade from version %i under contention',
    { tags: ['releases'] },
    async (version) => {
      const [url, app] = [await cluster.database('upgrade'), await cluster.user('app')]
      await sql(
        url(),
        `${releasedSchema(version)} GRANT USAGE ON SCHEMA holdfast TO ${app};
      GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA holdfast TO ${app}`,
      )
      // The older functions could deadlock in their own first verification.
      await acquire((await openOlder(url(app))).engine, queueEntry('first'))
      await underTraffic(
        url(app),
        () => sql(url(), postgresSchema()),
        (await olderLibrary()).connect,
      )
    },
  )
})

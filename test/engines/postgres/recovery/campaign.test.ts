// @module-tag postgresql
/*
 * Repeated failovers with every kind of lock, mixed TTLs and new clients in each round.
 *
 * HOLDFAST_FAILOVERS     rounds per topology (default 1)
 * HOLDFAST_RELEASE_DIR   folder of a built earlier release, whose clients then take part
 */
import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { fileURLToPath, pathToFileURL } from 'node:url'
import { promisify } from 'node:util'
import { connect, type Holdfast, oncePer } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { type RunningPostgres, startPostgres } from '../../../support/postgres.ts'
import { catchUp, crash, HOUR_MS, sql } from './helpers.ts'

const ROUNDS = Number(process.env['HOLDFAST_FAILOVERS'] ?? 1)
const RELEASE = process.env['HOLDFAST_RELEASE_DIR']
const CLI = fileURLToPath(new URL('../../../../dist/cli/main.js', import.meta.url))
const TTL_MS = 5000
const SETTINGS = { ttlMs: TTL_MS, commandTimeoutMs: 8000, requestTimeoutMs: 8000 }
const WAIT = { timeoutMs: 60_000 }

type Options = { readonly ttlMs?: number; readonly renew?: boolean; readonly timeoutMs?: number }

function acquireEveryKind(holdfast: Holdfast, name: string, options: Options) {
  return [
    holdfast.mutex(`${name}:mutex`).acquire(options),
    holdfast.semaphore(`${name}:pool`, { capacity: 3 }).acquire({ ...options, permits: 2 }),
    holdfast.readWriteLock(`${name}:rw`).write.acquire(options),
    holdfast.election(`${name}:leader`).campaign(options),
  ]
}

/** The second client is of the earlier release, if there is one. */
async function openClients(url: string): Promise<[Holdfast, Holdfast]> {
  const other: { connect: typeof connect } =
    RELEASE === undefined
      ? { connect }
      : await import(pathToFileURL(join(RELEASE, 'dist/index.js')).href)
  return [await connect(url, SETTINGS), await other.connect(url, SETTINGS)]
}

async function tick(holdfast: Holdfast, name: string): Promise<boolean> {
  return (await oncePer(holdfast.mutex(name), HOUR_MS, () => {}, { ttlMs: HOUR_MS })).ran
}

async function tickInProcess(url: string, name: string): Promise<boolean> {
  const args = [
    CLI,
    'run',
    '--url',
    url,
    '--ttl',
    '1h',
    '--once-per',
    '1h',
    name,
    '--',
    'echo',
    'ran',
  ]
  return (await promisify(execFile)(process.execPath, args)).stdout.includes('ran')
}

/** Fails over from `primary` to `successor`, which is the same server for a restart. */
async function playRound(round: number, primary: RunningPostgres, successor: RunningPostgres) {
  const before = await openClients(primary.url)
  const owner = round % 2 === 0 ? before[0] : before[1]
  const long = { ttlMs: HOUR_MS, renew: false }
  await owner.mutex('released').run(() => {}, long)
  await Promise.all(acquireEveryKind(owner, `long${round}`, long))
  expect(await tick(owner, `done${round}`)).toBe(true)
  // Without renewals, the holders rely on these leases until they expire.
  const lost = await Promise.all(
    before.flatMap((client, index) =>
      acquireEveryKind(client, `short${index}`, {
        ...WAIT,
        ttlMs: TTL_MS - 500 * index,
        renew: false,
      }),
    ),
  )
  if (successor === primary) await crash(primary)
  else {
    await catchUp(primary, successor)
    await primary.stop(round % 4 < 2 ? 'crash' : 'in order')
    await sql(successor.url, 'SELECT pg_promote()')
  }
  const failedOverAt = performance.now()

  const after = await openClients(successor.url)
  const [current] = after
  const atRisk = lost.filter((lease) => lease.held).length
  const rivals = after
    .flatMap((client, index) => acquireEveryKind(client, `short${1 - index}`, WAIT))
    .map(async (pending) => {
      const lease = await pending
      const previous = lost.find(({ name }) => name === lease.name)
      expect(previous?.held, `overlap on ${lease.name} in round ${round}`).toBe(false)
      expect(lease.fence).toBeGreaterThan(previous?.fence ?? Number.NaN)
      await lease.release()
    })
  const [unrelatedMs, pause, ranAgain, ticks] = await Promise.all([
    current.mutex(`unrelated${round}`).run(() => performance.now() - failedOverAt, WAIT),
    current.inspect('unused'),
    tick(current, `done${round}`),
    Promise.all([
      tick(current, `due${round}`),
      // The CLI's timeouts are fixed, and too short for a stalled CI machine.
      ROUNDS > 1 ? tickInProcess(successor.url, `due${round}`) : tick(after[1], `due${round}`),
    ]),
    ...rivals,
  ])
  expect(pause?.recovery?.remainingMs ?? 0).toBeLessThanOrEqual(TTL_MS)
  expect(ranAgain).toBe(false)
  expect(ticks.filter(Boolean)).toHaveLength(1)
  for (const client of after) {
    await client.mutex('released').run(() => {}, { ...long, timeoutMs: 0 })
    const attempts = acquireEveryKind(client, `long${round}`, { timeoutMs: 0 })
    expect(await Promise.allSettled(attempts)).toMatchObject(
      attempts.map(() => ({ reason: { name: 'AcquireTimeoutError' } })),
    )
  }
  await Promise.all(after.map((client) => client.close()))
  // Closing waits for a stopped primary, so the next round does not wait for it.
  const closed = Promise.allSettled(before.map((client) => client.close()))
  return { atRisk, unrelatedMs, closed }
}

describe('PostgreSQL failovers', () => {
  it.concurrent.each(['crash restart', 'promotion'])(
    '%s: no leases overlap, the pause lasts one TTL, and each tick runs once',
    async (topology) => {
      let primary = await startPostgres()
      const results = []
      try {
        for (let round = 0; round < ROUNDS; round++) {
          if (topology === 'promotion') {
            await using demoted = primary
            primary = await startPostgres({ backupOf: demoted, signalFile: 'standby.signal' })
            results.push(await playRound(round, demoted, primary))
          } else results.push(await playRound(round, primary, primary))
        }
        await Promise.all(results.map(({ closed }) => closed))
      } finally {
        await primary[Symbol.asyncDispose]()
      }
      const times = results.map(({ unrelatedMs }) => Math.round(unrelatedMs)).sort((a, b) => a - b)
      console.log(topology, {
        failovers: ROUNDS,
        shortLeasesStillValid: results.reduce((sum, { atRisk }) => sum + atRisk, 0),
        unrelatedMedianMs: times[Math.floor(ROUNDS / 2)],
        unrelatedMaxMs: times.at(-1),
      })
    },
    180_000 + ROUNDS * 60_000,
  )
})

// @module-tag redis
import { execFile } from 'node:child_process'
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { connect, type Holdfast, type Lease, oncePer } from 'holdfast'
import { afterAll, describe, expect, it } from 'vitest'
import { FAILOVERS, type Failover } from './failovers.ts'
import { endFirstPause, granted, HOUR_MS, KINDS, protectedClient, TIMEOUTS } from './support.ts'

const ROUNDS = Number(process.env['HOLDFAST_FAILOVERS'] ?? 1)
/** The folder of a built earlier release, which then runs beside this version. */
const RELEASE = process.env['HOLDFAST_RELEASE_DIR']
const CLI = fileURLToPath(new URL('../../../../dist/cli/main.js', import.meta.url))

const connectPeer: typeof connect = RELEASE
  ? (createRequire(join(RELEASE, 'package.json'))('holdfast') as { connect: typeof connect })
      .connect
  : connect

/** Earlier releases can skip the pause after these failovers, so there they only hold locks. */
const PEER_SKIPS_PAUSE = /cluster|slow restart|replacement/

const SETTINGS = [
  {},
  { ttlMs: 8000, lockDelayMs: 1000, renew: false },
  { ttlMs: HOUR_MS },
  { ttlMs: 50_000 },
]

interface Target {
  readonly lease: Lease
  attempt(rival: Holdfast): Promise<Lease | null>
}

async function holdEveryKind(
  holder: Holdfast,
  prefix: string,
  settings: object,
): Promise<Target[]> {
  return await Promise.all(
    KINDS.map(async ([kind, tryLock]) => ({
      lease: await granted(tryLock(holder, prefix + kind, settings)),
      attempt: (rival: Holdfast) => tryLock(rival, prefix + kind),
    })),
  )
}

/** Every rival tries every lock. Returns the names that had two holders. */
async function contend(targets: readonly Target[], rivals: readonly Holdfast[]): Promise<string[]> {
  const attempts = rivals.flatMap((rival) =>
    targets.map(async (target) => {
      const second = await target.attempt(rival)
      const overlap = second !== null && target.lease.held ? [target.lease.name] : []
      await second?.release()
      return overlap
    }),
  )
  return (await Promise.all(attempts)).flat()
}

/** Whether a new CLI process ran its command under the lock. */
function runsInCli(url: string, name: string, ...flags: string[]): Promise<boolean> {
  const args = [
    CLI,
    'run',
    '--url',
    `${url}?afterFailover=wait`,
    ...flags,
    name,
    '--',
    'echo',
    'ran',
  ]
  return new Promise((resolve, reject) => {
    execFile(process.execPath, args, (error, stdout) =>
      error?.code === 64 ? reject(error as Error) : resolve(stdout.includes('ran')),
    )
  })
}

async function tick(holdfast: Holdfast, name: string): Promise<boolean> {
  return (await oncePer(holdfast.mutex(name), HOUR_MS, () => {})).ran
}

async function play(failover: Failover, peerContends: boolean) {
  const { url, tag } = failover
  await endFirstPause(url)
  await using holder = await protectedClient(url)
  await using rival = await protectedClient(url)
  await using peer = await connectPeer(url, { afterFailover: 'wait', ...TIMEOUTS })
  for (const client of [holder, rival, peer]) await client.mutex(`${tag}warm`).run(() => {})
  await holder.mutex(`${tag}finished`).run(() => {}, { ttlMs: HOUR_MS })
  expect(await tick(holder, `${tag}earlier tick`)).toBe(true)
  const owned = (holdfast: Holdfast) => holdfast.mutex(`${tag}owned`).ownedBy('ann')
  await owned(holder).acquire({ ttlMs: HOUR_MS })
  await failover.checkpoint()
  await owned(holder).release()
  const held = SETTINGS.map((settings, index) => holdEveryKind(holder, `${tag}${index} `, settings))
  const targets = (await Promise.all([...held, holdEveryKind(peer, `${tag}peer `, {})])).flat()
  const afterOwner = await holder.mutex(`${tag}owned`).acquire({ ttlMs: HOUR_MS })

  await failover.fail()
  const failedAt = performance.now()
  const overlaps = await contend(targets, [rival])
  await using newcomer = await protectedClient(url)
  expect((await newcomer.recovery())?.remainingMs ?? 0).toBeLessThanOrEqual(10_000)
  expect([await owned(newcomer).tryAcquire(), afterOwner.held]).toEqual([null, true])
  const rivals = peerContends ? [rival, newcomer, peer] : [rival, newcomer]
  const results = Promise.all([
    newcomer.mutex(`${tag}unrelated`).run(() => performance.now() - failedAt),
    Promise.all([
      tick(rival, `${tag}tick`),
      tick(newcomer, `${tag}tick`),
      runsInCli(url, `${tag}tick`, '--once-per', '1h'),
    ]),
    tick(newcomer, `${tag}earlier tick`),
    runsInCli(url, `${tag}2 mutex`, '-n'),
  ])
  const settled = Promise.allSettled([results])
  for (let isOver = false; !isOver; ) {
    isOver = (await Promise.race([settled, wait(1500)])) !== undefined
    overlaps.push(...(await contend(targets, rivals)))
  }
  const [availableMs, ticks, repeated, cliOverlap] = await results
  expect({ overlaps, runs: ticks.filter(Boolean).length, repeated, cliOverlap }).toEqual({
    overlaps: [],
    runs: 1,
    repeated: false,
    cliOverlap: false,
  })
  return availableMs
}

describe.concurrent.each(Object.entries(FAILOVERS))('first failover: %s', (topology, start) => {
  const times: number[] = []
  afterAll(() => {
    times.sort((a, b) => a - b)
    console.log(
      `${topology}: ${times.length} passed; unrelated name granted after ${times[times.length >> 1]} ms (median), ${times.at(-1)} ms (max)`,
    )
  })

  it.each(Array.from({ length: ROUNDS }, (_, round) => round))(
    'has no overlap and runs each tick once, round %i',
    { timeout: 180_000 },
    async (round) => {
      await using failover = await start(round)
      times.push(Math.round(await play(failover, !RELEASE || !PEER_SKIPS_PAUSE.test(topology))))
    },
  )
})

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect, type Holdfast, type JobReport } from 'holdfast'
import { afterAll, beforeAll, beforeEach, describe, expect, it, vi } from 'vitest'
import { startPostgres } from '../support/postgres.ts'
import { Program } from '../support/program.ts'
import { bundleWithRelease, hasCommit } from '../support/release.ts'
import { startServer } from '../support/servers.ts'
import { until } from '../support/until.ts'

const RELEASE = '3bfbf0cfa85a8e67379179b37393e75259361f6c'
const hasRelease = hasCommit(RELEASE)
const folder = mkdtempSync(join(tmpdir(), 'holdfast-released-'))
const writer = join(folder, 'dist/program.mjs')

/** What released/writer.ts prints. */
interface Stored {
  readonly fences: { readonly owned: number; readonly mutex: number }
  readonly jobs: readonly JobReport[]
}

/** Opens the store while the old process still runs, as in a rolling deployment. */
async function expectUpgrade(url: string): Promise<void> {
  await using old = new Program(writer, [url])
  const [, text = ''] = await old.waitForLine(/^stored (.*)/, 60_000)
  const stored = JSON.parse(text) as Stored
  await using holdfast = await connect(url, { requestTimeoutMs: 30_000 })

  const [holder] = (await holdfast.inspect('mutex'))?.holders ?? []
  expect(holder).toMatchObject({ fence: stored.fences.mutex, about: { label: 'old' } })
  const pool = holdfast.semaphore('pool', { capacity: 3 })
  const { read, write } = holdfast.readWriteLock('config')
  expect(await holdfast.mutex('mutex').tryAcquire()).toBeNull()
  expect(await pool.tryAcquire({ permits: 2 })).toBeNull()
  expect(await write.tryAcquire()).toBeNull()
  expect([(await pool.tryRun(() => {})).ran, (await read.tryRun(() => {})).ran]).toEqual([
    true,
    true,
  ])

  const next = holdfast.mutex('mutex').acquire()
  const leading = holdfast.election('leader').campaign()
  for (const name of ['mutex', 'leader']) {
    await until(async () => (await holdfast.inspect(name))?.waiting, { what: 'the waiter' })
  }
  expect(await old.end('SIGTERM'), old.lines.join('\n')).toBe(0)
  expect((await next).fence).toBeGreaterThan(stored.fences.mutex)
  expect((await leading).held).toBe(true)
  await expectLastingData(holdfast, stored)
}

/** Checks the data that outlives the process that stored it. */
async function expectLastingData(holdfast: Holdfast, { fences, jobs }: Stored): Promise<void> {
  const work = vi.fn()
  const result = await holdfast.once('payment', work, { fingerprint: 'order 7' })
  expect(result).toEqual({ id: 7, note: 'żółć "paid"' })
  await expect(holdfast.once('payment', work, { fingerprint: 'order 8' })).rejects.toThrow(
    /fingerprint/,
  )
  expect(work).not.toHaveBeenCalled()
  expect(await holdfast.mutex('cooldown').tryAcquire()).toBeNull()

  const outcomes = jobs.flatMap(({ runs }) => runs.map(({ outcome }) => outcome))
  expect(outcomes.toSorted()).toEqual(['failed', 'succeeded', 'succeeded'])
  expect(await holdfast.jobs()).toMatchObject(
    jobs.map(({ name, schedule, runs }) => ({ name, schedule, runs })),
  )

  const document = holdfast.mutex('document')
  expect(await document.ownedBy('bob').tryAcquire()).toBeNull()
  expect((await document.ownedBy('ann').extend())?.fence).toBe(fences.owned)
  expect(await document.ownedBy('ann').release()).toBe(true)
  expect((await document.ownedBy('bob').tryAcquire())?.fence).toBeGreaterThan(fences.owned)
}

describe('locks, results, job history and owned locks from 3bfbf0c', { timeout: 120_000 }, () => {
  beforeAll(async () => {
    if (hasRelease) await bundleWithRelease(RELEASE, 'writer.ts', folder)
  }, 120_000)
  beforeEach(({ skip }) => skip(!hasRelease, 'needs the git history: git fetch --unshallow'))
  afterAll(() => rmSync(folder, { recursive: true, force: true }))

  it('work on Redis', { tags: ['redis'] }, async () => {
    await using server = await startServer()
    await expectUpgrade(server.url)
  })

  it('work on PostgreSQL', { tags: ['postgresql'] }, async () => {
    await using server = await startPostgres()
    await expectUpgrade(server.url)
  })

  it('work on SQLite', () => expectUpgrade(`sqlite:${join(folder, 'locks.db')}`))
})

import { writeFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { fileURLToPath } from 'node:url'
import { connect, type JobReport } from 'holdfast'
import { expect, it, onTestFinished } from 'vitest'
import { Desk } from '../cli/support.ts'
import { startPostgres } from '../support/postgres.ts'
import { Program } from '../support/program.ts'
import { startServer } from '../support/servers.ts'
import { randomFrom, seed, until } from '../support/until.ts'

/** The number of ticks that must run to their end. The full campaign has 200. */
const TICKS = Number(process.env['HOLDFAST_SCHEDULE_TICKS'] ?? 20)
const TICKS_PER_ROUND = 20
const EVERY_MS = 150
const SKEWS_MS = [0, 700, -5000, 365 * 86_400_000, -3_600_000]
const WORKER = fileURLToPath(new URL('worker.mjs', import.meta.url))
const timeout = 120_000 + TICKS * 3000

interface Step {
  readonly name: 'start' | 'end'
  /** Microseconds on the monotonic clock that all processes share. */
  readonly at: number
  readonly wallMs: number
  readonly tick: number
  readonly attempt: number
  readonly fence: number
}

/** Without a server, the restart kills every process that has the file open. */
async function campaign(server?: { url: string; restart: () => Promise<void> }): Promise<void> {
  const random = randomFrom(seed(import.meta.url))
  const desk = new Desk()
  const url = server?.url ?? `sqlite:${desk.state}/locks.db`
  const start = (skewMs: number) =>
    new Program(WORKER, [url, desk.folder, `${EVERY_MS}`, `${skewMs}`])
  const workers = SKEWS_MS.map(start)
  const killAll = () => Promise.all(workers.map((worker) => worker.end('SIGKILL')))
  onTestFinished(() => killAll().then(() => desk.clear()))
  const journal = <T>(file: string): T[] =>
    desk
      .read(file)
      .split('\n')
      .slice(0, -1)
      .map((line) => JSON.parse(line) as T)
  const waitFor = (what: string, condition: () => boolean) =>
    until(condition, { what, timeoutMs: 90_000, everyMs: 50 })
  const finished = (): number =>
    new Set(journal<Step>('steps').flatMap(({ name, tick }) => (name === 'end' ? tick : []))).size
  const runTicks = async (count: number): Promise<void> => {
    const target = finished() + count
    for (const [index, skewMs] of SKEWS_MS.entries()) {
      if (workers[index]?.child.signalCode) workers[index] = start(skewMs)
    }
    await Promise.all(workers.map((worker) => worker.said(/^ready/, 60_000)))
    await waitFor(`${target} ticks`, () => finished() >= target)
    await sleep(random() * EVERY_MS)
  }

  const rounds = Math.ceil(TICKS / TICKS_PER_ROUND)
  for (let round = 0; round < rounds; round++) {
    writeFileSync(desk.file('fail'), '')
    await runTicks(TICKS_PER_ROUND / 4)
    writeFileSync(desk.file('die'), '')
    await waitFor('a kill during a run', () => workers.some(({ child }) => child.signalCode))
    await runTicks(TICKS_PER_ROUND / 4)
    await workers[Math.floor(random() * workers.length)]?.end('SIGKILL')
    await runTicks(TICKS_PER_ROUND / 4)
    if (round === Math.floor(rounds / 2)) await (server?.restart() ?? killAll())
    await runTicks(TICKS_PER_ROUND / 4)
  }
  expect(await Promise.all(workers.map((worker) => worker.end('SIGTERM')))).toEqual([0, 0, 0, 0, 0])
  await using holdfast = await connect(url, { namespace: 'campaign' })
  check(journal('steps'), [...journal<JobReport>('reports'), ...(await holdfast.jobs())])
}

function check(steps: Step[], reports: readonly JobReport[]): void {
  const fences = steps.sort((a, b) => a.at - b.at).map(({ fence }) => fence)
  expect(fences, 'runs do not overlap').toEqual(fences.toSorted((a, b) => a - b))
  expect(
    steps.filter(({ tick, wallMs }) => wallMs < tick),
    'early runs',
  ).toEqual([])
  const starts = steps.filter(({ name }) => name === 'start')
  expect(duplicates(starts.map(({ tick, attempt }) => `${tick}/${attempt}`))).toEqual([])

  const runs = reports.flatMap((report) => report.runs)
  const ticksByFence = (outcome: string): Map<number, number> =>
    new Map(runs.filter((run) => run.outcome === outcome).map(({ fence, tick }) => [fence, tick]))
  const successes = ticksByFence('succeeded')
  const succeeded = [...successes.values()]
  expect(duplicates(succeeded), 'ticks that succeeded twice').toEqual([])
  const ends = steps.filter(({ name }) => name === 'end')
  expect(ends.map(({ fence }) => fence)).toEqual(expect.arrayContaining([...successes.keys()]))

  const ranges = reports.flatMap((report) => report.skipped)
  let skipped = 0
  for (let tick = starts[0]?.tick ?? 0; tick <= Math.max(...succeeded); tick += EVERY_MS) {
    const isSkipped = ranges.some(({ from, to }) => from <= tick && tick <= to)
    expect(succeeded.includes(tick), `${tick} succeeded or is listed as skipped`).toBe(!isSkipped)
    if (isSkipped) skipped++
  }
  const [failed, interrupted] = [ticksByFence('failed').size, ticksByFence('interrupted').size]
  expect(interrupted).toBeGreaterThan(0)
  // The last run may have been interrupted with no process left to retry it.
  expect(succeeded.length).toBeGreaterThanOrEqual(TICKS - 1)
  const endedTwice = duplicates(ends.map(({ tick }) => tick)).length
  console.log(
    JSON.stringify({ succeeded: succeeded.length, skipped, failed, interrupted, endedTwice }),
  )
}

function duplicates<T>(values: readonly T[]): T[] {
  return values.filter((value, index) => values.indexOf(value) !== index)
}

it('accounts for every tick on Redis', { tags: ['redis'], timeout }, async () => {
  await using server = await startServer({
    args: ['--appendonly', 'yes', '--appendfsync', 'always'],
  })
  await campaign({ url: server.url, restart: () => server.kill().then(() => server.start()) })
})

it('accounts for every tick on PostgreSQL', { tags: ['postgresql'], timeout }, async () => {
  await using server = await startPostgres()
  await campaign({
    url: server.url,
    restart: () => server.stop('crash').then(() => server.start()),
  })
})

it('accounts for every tick on SQLite', { timeout }, () => campaign())

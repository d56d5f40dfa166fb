import type { JobRun } from 'holdfast'
import { beforeEach, expect, it } from 'vitest'
import { runOf } from '../../../test/support/jobs/job-history.ts'
import { records, storeHistory } from '../../../test/support/jobs/jobs.ts'
import { DAY, HOUR, MINUTE, many, Tenants } from '../../../test/support/jobs/tenants.ts'
import { formatCommand } from '../status/command.ts'
import { groupProblems } from '../status/groups.ts'
import { adviseOnFailures, type FamilyFailures } from './failures.ts'

const TICK = 30 * DAY

let t: Tenants
beforeEach(() => {
  t = new Tenants()
  t.offsetMs = TICK + HOUR
})

function fail(name: string, error: string, fields: Partial<JobRun> = {}): Promise<void> {
  const [family, id] = name.split(':')
  const row = id && { family, graceMs: 15 * MINUTE, listedAt: 0 }
  const run = runOf(fields.tick ?? TICK, { outcome: 'failed', error, ...fields })
  return storeHistory(t.observer, name, { row, runs: [run] })
}

async function groups(prefix?: string) {
  const { problems } = await t.observer.status({ prefix })
  return groupProblems(problems, prefix).map(({ problems, commands, family }) => ({
    names: problems.flatMap(({ names }) => names).sort(),
    commands: commands.map((command) => formatCommand(command, [])),
    family: family as FamilyFailures,
  }))
}

async function summary(): Promise<FamilyFailures> {
  return (await groups())[0]?.family as FamilyFailures
}

it('groups the failures of each family whatever their errors, with one repair', async () => {
  await fail('r:1', '404 for https://mail.example/1')
  await fail('r:2', '503 for request 7f3a9c12')
  await fail('r:3', '503 for request 00b1e4d7')
  await fail('r:4', 'lease expired', { outcome: 'interrupted', durationMs: 1500 })
  for (const name of ['s:1', 'plain']) await fail(name, `${name} is down`)
  const [plain, r, s] = await groups()
  expect(r).toEqual({
    names: ['r:1', 'r:2', 'r:3', 'r:4'],
    commands: ['holdfast jobs --retry-family r --since 1970-01-31T00:00:01Z'],
    family: {
      name: 'r',
      errors: [
        { cause: '503 for request 7f3a9c12', count: 2 },
        { cause: '404 for https://mail.example/1', count: 1 },
        { cause: 'lease expired', count: 1 },
      ],
      since: TICK + 1000,
      older: 0,
      requested: 0,
      returned: 0,
      unrequested: 4,
      interrupted: 1,
      isDeferred: false,
      predatesDeferral: false,
    },
  })
  expect(adviseOnFailures(r?.family as FamilyFailures)).toMatch(
    /^Check what the run left incomplete in 1 job .* Fix the cause, .* defer the family/,
  )
  expect([plain?.commands, s?.commands]).toEqual(
    ['plain', 's:1'].map((name) => [expect.stringContaining(`--retry-failed ${name} --if-tick`)]),
  )
})

it.each([
  [1, 'omits 1 job that'],
  [2, 'omits 2 jobs that'],
])('leaves %i failures from over a day earlier out of the repair', async (count, advice) => {
  await fail('r:new', 'down')
  for (let id = 0; id < count; id++) await fail(`r:${id}`, 'down', { tick: TICK - 27 * DAY })
  const { family } = (await groups())[0] as { family: FamilyFailures }
  expect(adviseOnFailures(family)).toContain(advice)
  const result = await t.finish(t.observer.retryFamily('r', { since: family.since }))
  expect([result.requested, family.older]).toEqual([1, count])
})

it("begins the repair at a job's first failure, so that its earlier ticks count as skipped", async () => {
  const runs = [0, 1, 2, 3, 4].map((hours) =>
    runOf(TICK - hours * HOUR, { outcome: hours === 3 ? 'succeeded' : 'failed' }),
  )
  const row = { family: 'r', graceMs: 0, listedAt: 0 }
  for (const name of ['r:1', 'r:2']) await storeHistory(t.observer, name, { row, runs })
  const { family } = (await groups())[0] as { family: FamilyFailures }
  const result = await t.finish(t.observer.retryFamily('r', { since: family.since }))
  expect(result).toEqual({ jobs: 2, requested: 2, skipped: 4 })
})

it('counts as unrequested only the jobs that the repair would rerun', async () => {
  await fail('r:failed', 'down')
  await fail('r:old', 'down', { tick: TICK - 27 * DAY })
  const lease = await t.observer.mutex('r:running').acquire()
  const running = runOf(TICK + HOUR, { outcome: 'running', identity: lease.identity })
  const runs = [running, runOf(TICK, { outcome: 'failed' })]
  const row = { family: 'r', graceMs: 0, listedAt: 0 }
  const value = JSON.stringify({ cursor: 0, schedule: { everyMs: HOUR }, skipped: [], row, runs })
  const record = { kind: 'job', value, keepMs: DAY, sequence: 1 } as const
  await records(t.observer).write(lease.keepAlive.entry, record)
  const [group] = await t.finish(groups())
  const { family, names } = group as { family: FamilyFailures; names: string[] }
  expect(names).toEqual(['r:failed', 'r:old', 'r:running'])
  expect(family.unrequested).toBe(1)
  const result = await t.finish(t.observer.retryFamily('r', { since: family.since }))
  expect(result.requested).toBe(1)
})

it('counts the requested reruns, and says that they come before the resumption', async () => {
  for (const name of ['r:1', 'r:2']) await fail(name, 'down')
  await t.finish(t.observer.deferFamily('r'))
  expect(adviseOnFailures(await summary())).toMatch(/^Rerun the failed ticks before you resume/)
  await t.finish(t.observer.retryFamily('r', { since: 0 }))
  expect(await summary()).toMatchObject({ requested: 2, unrequested: 0, isDeferred: true })
  expect(adviseOnFailures(await summary())).toMatch(/^The reruns are requested.* resume the family/)
  const [problem] = (await t.observer.status()).problems
  expect(problem?.advice).toContain('The rerun waits until its family is resumed.')
  await t.finish(t.observer.resumeFamily('r'))
  expect(adviseOnFailures(await summary())).toMatch(/^The reruns are requested.* scheduleEach/)
})

it('advises waiting while every failed job is running again', async () => {
  t.table = many(2)
  t.offsetMs = 0
  t.job = ({ attempt }) => (attempt === 1 ? Promise.reject(new Error('down')) : t.work(MINUTE))
  t.start()
  await t.until(HOUR + MINUTE)
  await t.finish(t.observer.retryFamily('r', { since: 0 }))
  await t.clock.advance(30_000)
  expect(adviseOnFailures(await summary())).toBe('Let the current runs finish, and check again.')
})

it('asks for a check before the rerun of interrupted runs, even during a deferral', async () => {
  await fail('r:failed', 'down')
  for (const name of ['r:1', 'r:2']) await fail(name, 'lease expired', { outcome: 'interrupted' })
  const caution = /^Check what the run left incomplete in 2 jobs .* rerun the failed ticks/i
  expect(adviseOnFailures(await summary())).toMatch(caution)
  await t.finish(t.observer.deferFamily('r'))
  expect(adviseOnFailures(await summary())).toMatch(caution)
})

it.each([
  [3, 2, /^Rerun the failed ticks before you resume/],
  [27, 0, /^These jobs failed over a week before the deferral, so no rerun is suggested/],
])('of two failures %i days before a deferral, reruns %i', async (days, requested, advice) => {
  for (const name of ['r:1', 'r:2']) await fail(name, 'down', { tick: TICK - days * DAY })
  await t.finish(t.observer.deferFamily('r'))
  const family = await summary()
  expect(family).toMatchObject({ unrequested: requested, older: 2 - requested })
  expect(adviseOnFailures(family)).toMatch(advice)
  const result = await t.finish(t.observer.retryFamily('r', { since: family.since }))
  expect(result.requested).toBe(requested)
})

it('suggests no rerun of the family if the prefix hides some of its jobs', async () => {
  for (const name of ['r:10', 'r:11', 'r:2']) await fail(name, 'down')
  expect(await groups('r:1')).toEqual([
    {
      names: ['r:10', 'r:11'],
      commands: [expect.stringMatching(/--same-error r:1$/)],
      family: undefined,
    },
  ])
})

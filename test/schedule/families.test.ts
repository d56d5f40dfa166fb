import { connect } from 'holdfast'
import { type ScheduleRow, scheduleEach } from 'holdfast/schedule'
import pg from 'pg'
import { expect, it, onTestFinished } from 'vitest'
import { CliSandbox } from '../cli/support.ts'
import { warningsOf } from '../support/jobs/jobs.ts'
import { startMongodb } from '../support/servers/mongodb.ts'
import { startMysql } from '../support/servers/mysql.ts'
import { startPostgres } from '../support/servers/postgres.ts'
import { startServer } from '../support/servers/servers.ts'
import { until } from '../support/until.ts'

/** Three replicas follow a table in which rows are deleted, switched off, edited and restored. */
async function followTable(url: string): Promise<void> {
  const options = { namespace: 'shop', ttlMs: 60_000, requestTimeoutMs: 30_000 }
  await using operator = await connect(url, options)
  const everyMs = 500
  const odd = `O'Brien "%_\\ {ü}`
  let table: ScheduleRow[] = ['deleted', 'off', 'edited', odd].map((id) => ({ id, everyMs }))
  table.push({ id: 'invalid', cron: '0 9 * * *', timezone: 'Europe/Berln' })
  const runs: { id: ScheduleRow['id']; tick: number }[] = []
  const errors: unknown[] = []
  const warnings: string[] = []
  const start = async () => {
    const replica = warningsOf(await connect(url, options), warnings)
    const each = { list: () => table, refreshMs: 200, concurrency: 2 }
    scheduleEach(replica, 'r', { ...each, onError: (_, { id }) => errors.push(id) }, (context) =>
      runs.push({ id: context.row.id, tick: context.tick.getTime() }),
    )
    return replica
  }
  await using _first = await start()
  await using _second = await start()
  await using _third = await start()
  const ticksOf = (id: string, after: number) =>
    runs.filter((run) => run.id === id && run.tick > after).map(({ tick }) => tick)
  const waitFor = (what: string, check: () => unknown) => until(check, { what, timeoutMs: 60_000 })
  await waitFor('the first runs', () => new Set(runs.map(({ id }) => id)).size === 4)

  const before = table
  table = [
    { id: 'off', everyMs: null },
    { id: 'edited', everyMs: 701 },
    { id: odd, everyMs },
  ]
  const changedAt = Date.now()
  const offJobs = async () => (await operator.jobs()).filter(({ offSince }) => offSince)
  await waitFor('two jobs to be off', async () => (await offJobs()).length === 2)
  await waitFor(
    'later runs',
    () => ticksOf(odd, changedAt).length > 2 && ticksOf('edited', changedAt).length > 0,
  )
  expect([...ticksOf('deleted', changedAt), ...ticksOf('off', changedAt)]).toEqual([])
  expect(ticksOf('edited', changedAt).filter((tick) => tick % 701 > 0)).toEqual([])
  expect((await operator.status()).problems).toEqual([])

  table = before.slice(0, 4)
  await waitFor(
    'the rows to return',
    () => ticksOf('deleted', changedAt).length * ticksOf('off', changedAt).length > 0,
  )
  const [deleted] = await operator.jobs({ prefix: 'r:deleted' })
  expect(deleted?.skipped).toContainEqual(expect.objectContaining({ reason: 'paused' }))
  expect(new Set(runs.map(({ id, tick }) => `${id} ${tick}`)).size).toBe(runs.length)
  // Four rows share two slots, so a slow server can cost them a tick, which `job-slots` reports.
  const unexpected = warnings.filter((text) => /^job-(?!slots:)/.test(text))
  expect([errors, unexpected]).toEqual([Array(3).fill('invalid'), []])
}

it('follows a table on Redis', { tags: ['redis'] }, async () => {
  await using server = await startServer()
  await followTable(server.url)
})

it('follows a table on PostgreSQL', { tags: ['postgresql'] }, async () => {
  await using server = await startPostgres()
  await followTable(server.url)
})

it('reads intervals from any numeric column of PostgreSQL', { tags: ['postgresql'] }, async () => {
  await using server = await startPostgres()
  const pool = new pg.Pool({ connectionString: server.url })
  await using _pool = { [Symbol.asyncDispose]: () => pool.end() }
  const warnings: string[] = []
  await using holdfast = warningsOf(await connect(server.url), warnings)
  const types = ['integer', 'bigint', 'numeric', 'numeric(12, 6)']
  const ran = new Set<string>()
  for (const [index, type] of types.entries()) {
    await pool.query(`CREATE TABLE tenants_${index} (id text, every_ms ${type})`)
    await pool.query(`INSERT INTO tenants_${index} VALUES ('acme', 500)`)
    const query = `SELECT id, every_ms AS "everyMs" FROM tenants_${index}`
    const list = async () => (await pool.query<ScheduleRow>(query)).rows
    scheduleEach(holdfast, `sync-${index}`, { list }, () => void ran.add(type))
  }
  await until(() => ran.size === types.length, { what: 'a run for each type' })
  const timings = (await holdfast.jobs()).map(({ schedule }) => schedule)
  expect(timings).toEqual(types.map(() => ({ everyMs: 500 })))
  expect(warnings.filter((text) => text.startsWith('job-'))).toEqual([])
})

it('follows a table on MySQL', { tags: ['mysql', 'full'] }, async () => {
  await using server = await startMysql()
  await followTable(server.url)
})

it('follows a table on MongoDB', { tags: ['mongodb', 'full'] }, async () => {
  await using server = await startMongodb()
  await followTable(server.url)
})

it('follows a table on SQLite', async () => {
  const sandbox = new CliSandbox()
  onTestFinished(() => sandbox.dispose())
  await followTable(`sqlite:${sandbox.state}/locks.db`)
})

// @module-tag full
import { connect, EngineError, type Holdfast } from 'holdfast'
import { guard } from 'holdfast/mysql'
import { createConnection } from 'mysql2/promise'
import { afterAll, beforeAll, describe, expect, it, onTestFinished } from 'vitest'
import { CliSandbox } from '../../cli/support.ts'
import { writeJobHistory } from '../../support/jobs/write-history.ts'
import { type Database, onMongodb, onMysql, truncate } from '../../support/servers/logs.ts'
import { until } from '../../support/until.ts'
import { fill, follow, linkIn, stepsOf } from './procedure.ts'

const LINK = 'docs/reference/damaged-data.md#delete-a-damaged-log'
/** Short enough to wait for, and long enough to outlast a pause on a slow machine. */
const TTL_MS = 10_000
const SLOW = { timeoutMs: 60_000, everyMs: 250 }

function declareTests(start: () => Promise<Database>, isMysql: boolean): void {
  let database: Database
  let count = 0
  beforeAll(async () => {
    database = await start()
  })
  afterAll(() => database[Symbol.asyncDispose]())

  /** A namespace with these jobs, and a lease on `other`. */
  async function setUp(jobs = ['invoices', 'reports']) {
    const namespace = `shop${++count}`
    const open = async (): Promise<Holdfast> => {
      const holdfast = await connect(database.url, { namespace, ttlMs: TTL_MS })
      onTestFinished(() => holdfast.close())
      return holdfast
    }
    const sandbox = new CliSandbox()
    sandbox.url = database.url
    onTestFinished(() => sandbox.dispose())
    const cli = (line: string) =>
      sandbox.runInProcess([...line.split(' '), '--namespace', namespace])
    const bystander = await open()
    for (const name of jobs) await writeJobHistory(bystander, name, { everyMs: 2 })
    const other = await bystander.mutex('other').acquire({ ttlMs: 600_000 })
    const stored = `~holdfast-ns:${namespace}:invoices`
    const remove = (...blocks: string[]) =>
      database.run(...(blocks.map((block) => fill(block, 'invoices', stored)) as [string, string]))
    const isReported = async () => (await cli('show invoices')).err.includes('is damaged')
    return { open, cli, bystander, other, stored, remove, isReported }
  }

  /** With a large result, a process caches the log's state, and so can miss the damage. */
  async function cacheLog(holdfast: Holdfast, stored: string): Promise<void> {
    await holdfast.once('invoices', () => 'x'.repeat(3000))
    await holdfast.mutex('invoices').run(() => {})
    // A later compaction would repair the log from that state.
    await until(async () => !(await database.read(stored)).includes('xxx'), { what: 'a snapshot' })
  }

  it.each([
    ['damaged', truncate, LINK],
    ['newer', (request: string) => request.replace('[1,', '[2,'), 'do not delete the log'],
  ])('reports a %s log by name, shows the rest, and passes no check', async (_, change, advice) => {
    const { open, cli, bystander, stored } = await setUp()
    await bystander.mutex('invoices').acquire({ ttlMs: 600_000 })
    await database.edit(stored, change)
    const monitor = await open()

    const { jobs, locks, problems } = await monitor.status({ graceMs: 600_000 })
    expect([...jobs, ...locks].map(({ name }) => name)).toEqual(
      expect.arrayContaining(['reports', 'other']),
    )
    expect(problems).toMatchObject([
      { type: 'jobs-unreadable', names: ['invoices'], error: expect.stringContaining(advice) },
    ])
    await expect(monitor.jobs()).rejects.toThrow(EngineError)
    await expect(monitor.deadlocks()).rejects.toThrow(EngineError)
    await expect(monitor.mutex('invoices').tryAcquire()).rejects.toThrow(advice)

    expect(await cli('status --check')).toMatchObject({ code: 1 })
    expect(
      (await monitor.diagnose()).filter(({ severity }) => severity === 'danger'),
    ).toMatchObject([{ code: 'unreadable', seen: expect.stringContaining(advice) }])
    expect(await cli('doctor --accept weak-durability')).toMatchObject({
      code: 1,
      out: expect.stringContaining('could not be read'),
    })
    for (const line of ['jobs', 'jobs --json', 'jobs --names', 'list', 'list --json']) {
      const { code, out, err } = await cli(line)
      expect({ code, out, err }, line).toEqual({
        code: 69,
        out: expect.stringMatching(line.startsWith('jobs') ? 'reports' : 'other'),
        err: expect.stringContaining('invoices'),
      })
    }
    const filters = [
      'jobs --problems --grace 1h',
      'jobs invoices',
      'list --waiting',
      'list invoices',
    ]
    for (const line of filters) {
      expect(await cli(line), line).toMatchObject({ code: 69, out: expect.stringMatching(/^\s*$/) })
    }
    expect((await cli('list --names')).out).toBe('invoices\nother\n')
  })

  it('deletes a damaged log only after its last lease, and nothing else', async () => {
    const { open, cli, bystander, other, stored, remove, isReported } = await setUp()
    await bystander.once('receipt', () => 'first')
    const worker = await open()
    await cacheLog(worker, stored)
    const lease = await worker.mutex('invoices').acquire({ renew: false })
    const validUntil = performance.now() + lease.remainingMs
    await bystander.inspect('invoices')
    await database.edit(stored, truncate)
    const blocks = stepsOf(LINK).flat()

    await follow(LINK, [
      async () => expect(linkIn((await cli('show invoices')).err)).toBe(LINK),
      // The operator has overlooked the worker.
      () => {},
      (sql, script) => remove(sql, script),
      async () => {
        const isDeleted = async () => !(await remove(...blocks).then(isReported))
        await until(isDeleted, { what: 'the deletion', ...SLOW })
        expect(performance.now()).toBeGreaterThan(validUntil)
      },
      async () => {
        const next = await (await open()).mutex('invoices').acquire({ ttlMs: 600_000 })
        expect(next.fence).toBeGreaterThan(lease.fence)
        // Repeating the step does not end that lease, and the cached state is not used.
        await remove(...blocks)
        expect(await bystander.mutex('invoices').tryAcquire()).toBeNull()
        await next.release()
      },
    ])

    expect(await worker.once('invoices', () => 'again')).toBe('again')
    expect(await worker.once('receipt', () => 'again')).toBe('first')
    expect((await cli('jobs --names')).out).toBe('reports\n')
    expect(await cli('status --check --grace 1h')).toMatchObject({ code: 0 })
    await other.renew()
  })

  it('deletes the damaged log of a lock that status no longer lists', async () => {
    const { open, cli, remove, isReported, stored } = await setUp([])
    const lease = await (await open()).mutex('invoices').acquire({ renew: false, ttlMs: 1500 })
    await database.edit(stored, truncate)
    await until(async () => (await cli('status --check')).code === 0, {
      what: 'the expiry',
      ...SLOW,
    })
    expect(await isReported()).toBe(true)
    const isDeleted = async () => !(await remove(...stepsOf(LINK).flat()).then(isReported))
    await until(isDeleted, { what: 'the deletion', ...SLOW })
    const next = await (await open()).mutex('invoices').tryAcquire()
    expect(next?.fence).toBeGreaterThan(lease.fence)
    await next?.release()
  })

  if (!isMysql) {
    it.each([{ log: 'x' }, { log: [{ request: {} }] }, { snapshot: {} }])(
      'reports a document with %j by name in a process that has cached it',
      async (fields) => {
        const { bystander, stored } = await setUp()
        await cacheLog(bystander, stored)
        await bystander.mutex('invoices').acquire({ ttlMs: 600_000 })
        const update = JSON.stringify([{ _id: stored }, { $set: fields }])
        await database.run('', `db.holdfast_locks.updateOne(...${update})`)
        const { problems, jobs } = await bystander.status({ graceMs: 600_000 })
        expect(problems).toMatchObject([
          { names: ['invoices'], error: expect.stringContaining(LINK) },
        ])
        expect(jobs).toMatchObject([{ name: 'reports' }])
      },
    )
    return
  }

  it('does not show a lock as free if the line of its holder was cut short', async () => {
    const { open, stored, isReported } = await setUp([])
    await (await open()).mutex('invoices').acquire({ ttlMs: 600_000 })
    const cut = 'UPDATE holdfast_lock SET entries = LEFT(entries, LENGTH(entries) - 9)'
    await database.run(`${cut} WHERE name = '${stored}'`, '')
    expect(await isReported()).toBe(true)
  })

  it('keeps a damaged log while a guarded transaction is open', async () => {
    const { open, stored, remove, isReported } = await setUp()
    const lease = await (await open()).mutex('invoices').acquire({ renew: false })
    const connection = await createConnection(database.url)
    onTestFinished(() => connection.destroy())
    await connection.beginTransaction()
    await guard(lease, connection)
    await database.edit(stored, truncate)
    const blocks = stepsOf(LINK).flat()
    const isExpired = async () => {
      const sql = 'SELECT 1 FROM holdfast_lock WHERE name = ? AND lock_until < UNIX_TIMESTAMP()'
      return ((await outside.query(sql, [stored]))[0] as unknown[]).length > 0
    }
    const outside = await createConnection(database.url)
    onTestFinished(() => outside.destroy())
    await until(isExpired, { what: 'the end of the lease', ...SLOW })

    await remove(...blocks)
    expect(await isReported()).toBe(true)
    await connection.commit()
    await remove(...blocks)
    expect(await isReported()).toBe(false)
  })
}

describe('on MySQL 9', { tags: ['mysql'] }, () => declareTests(() => onMysql('mysql'), true))
describe('on MariaDB', { tags: ['mariadb'] }, () => declareTests(() => onMysql('mariadb'), true))
describe('on MongoDB', { tags: ['mongodb'] }, () => declareTests(onMongodb, false))

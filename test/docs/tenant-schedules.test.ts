// @module-tag ecosystem
// @module-tag postgresql
import { once } from 'node:events'
import { readFileSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { join } from 'node:path'
import { connect } from 'holdfast'
import pg from 'pg'
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest'
import { ecosystemFolder } from '../support/ecosystem.ts'
import { root, run } from '../support/packed.ts'
import { type RunningPostgres, startPostgres } from '../support/postgres.ts'
import { Program } from '../support/program.ts'
import { until } from '../support/until.ts'

const blocks = readFileSync(join(root, 'docs/guides/tenant-schedules.md'), 'utf8').split(/```\w*/)
const blockOf = (name: string): string => blocks.find((block) => block.includes(` ${name}`)) ?? ''

let server: RunningPostgres
let pool: pg.Pool

beforeAll(async () => {
  server = await startPostgres()
  pool = new pg.Pool({ connectionString: server.url }).on('error', () => {})
})
afterAll(async () => {
  await pool.end()
  await server[Symbol.asyncDispose]()
})

/** Imports the block that declares the function, with one text replaced. */
async function recipe(name: string, from = '', to = '') {
  const file = join(ecosystemFolder(), 'recipe.ts')
  const drizzle = "export { drizzle } from 'drizzle-orm/node-postgres'"
  writeFileSync(file, blockOf(`${name}(`).replace(from, to) + drizzle)
  return await import(file)
}

it('sends the reports of valid rows that are on, each from one replica', async () => {
  const paths: string[] = []
  const api = createServer(({ url = '' }, response) => response.end(String(paths.push(url))))
  await once(api.listen(0, '127.0.0.1'), 'listening')
  onTestFinished(() => void api.close())
  const origin = `http://127.0.0.1:${(api.address() as AddressInfo).port}`
  const guide = await recipe('scheduleReports', 'https://api.example.com', origin)
  await pool.query(`
    CREATE TABLE tenants (id text PRIMARY KEY, cron text, timezone text);
    INSERT INTO tenants VALUES ('invalid', '* * * * * *', 'Mars'), ('off', NULL, 'UTC'),
      ('a', '* * * * * *', 'Europe/Berlin'), ('b', '* * * * * *', NULL)`)

  await using first = await connect(server.url)
  await using second = await connect(server.url)
  const handles = [first, second].map((each) => guide.scheduleReports(each, guide.drizzle(pool)))
  const tenants = () => new Set(paths.map((path) => path.split('/')[2]))
  await until(() => tenants().size >= 2, { what: 'two reports', timeoutMs: 60_000 })
  await Promise.all(handles.map((handle) => handle.stop()))
  expect(tenants()).toEqual(new Set(['a', 'b']))
  expect(paths).toEqual([...new Set(paths)])
})

it('saves and previews a valid timing or none, and refuses any other', async () => {
  const { saveSettings } = await recipe('saveSettings')
  const saved: object[] = []
  const reply = async (timing: object) => {
    const response = await saveSettings(timing, async () => void saved.push(timing))
    return [response.status, await response.json()]
  }
  const [daily, off] = [{ cron: '0 9 * * *', timezone: 'Asia/Tokyo' }, { cron: null }]
  const next = Array(3).fill(expect.stringContaining('T00:00:00.000Z'))
  expect(await reply(daily)).toEqual([200, { next }])
  expect(await reply(off)).toEqual([200, { next: [] }])
  const error = expect.stringContaining('Mars')
  expect(await reply({ ...daily, timezone: 'Mars' })).toEqual([400, { error }])
  expect(saved).toEqual([daily, off])
})

it('sends each due reminder once, retries a failure, and keeps an edit', async () => {
  const { scheduleReminders } = await recipe('scheduleReminders', '60_000', '100')
  await pool.query(`
    CREATE TABLE reminders (id text PRIMARY KEY, cron text, due_at timestamptz);
    INSERT INTO reminders VALUES ('failing', NULL, '2001-01-01'), ('once', NULL, '2002-01-01'),
      ('yearly', '@yearly', '2003-01-01'), ('edited', NULL, '2004-01-01'),
      ('later', NULL, '2999-01-01')`)
  const sent: string[] = []
  await using holdfast = await connect(server.url)
  const reminders = scheduleReminders(holdfast, pool, async ({ id }: { id: string }) => {
    if (sent.push(id) === 1) throw new Error('refused')
    if (id !== 'edited') return
    await pool.query("UPDATE reminders SET due_at = '2998-01-01' WHERE id = 'edited'")
  })
  const runs = async () => (await holdfast.jobs({ prefix: 'reminders' }))[0]?.runs ?? []
  await until(async () => (await runs()).length > 3, { what: 'four runs', timeoutMs: 60_000 })
  await reminders.stop()

  expect(sent).toEqual(['failing', 'once', 'yearly', 'edited', 'failing'])
  expect((await runs()).at(-1)).toMatchObject({ outcome: 'failed' })
  const { rows } = await pool.query('SELECT id FROM reminders WHERE due_at > now() ORDER BY due_at')
  expect(rows.map(({ id }) => id)).toEqual(['yearly', 'edited', 'later'])
})

const TENANTS_SERVICE = `
import { once } from 'node:events'

export class TenantsService {
  findAll = async () => [{ id: 'acme', everyMs: 100 }]

  async sendReport(row: { id: string }, _tick: Date, signal: AbortSignal) {
    const stopping = once(process, 'SIGTERM')
    console.log('started', row.id)
    await stopping
    await new Promise((resolve) => setTimeout(resolve, 50))
    console.log('aborted:', signal.aborted)
  }
}`

const NEST_MAIN = `
import { NestFactory } from '@nestjs/core'
import { HoldfastModule } from 'holdfast/nestjs'
import { ReportsScheduler } from './scheduler.js'
import { TenantsService } from './tenants.service.js'

const imports = [HoldfastModule.forRoot({ url: 'memory:' })]
const root = { module: class App {}, imports, providers: [ReportsScheduler, TenantsService] }
const app = await NestFactory.createApplicationContext(root, { logger: ['error', 'warn'] })
app.enableShutdownHooks()
setInterval(() => {}, 1000)`

it('runs the rows of a NestJS provider, and finishes a run on SIGTERM', {
  tags: ['full'],
}, async () => {
  const folder = ecosystemFolder()
  const files = {
    'tsconfig.json': readFileSync(join(root, 'examples/nestjs/tsconfig.json'), 'utf8'),
    'scheduler.ts': blockOf('ReportsScheduler'),
    'tenants.service.ts': TENANTS_SERVICE,
    'main.ts': NEST_MAIN,
  }
  for (const [name, text] of Object.entries(files)) writeFileSync(join(folder, name), text)
  run(process.execPath, [join(root, 'node_modules/typescript/bin/tsc')], folder)

  await using program = new Program(join(folder, 'main.js'), [])
  await program.waitForLine(/^started/, 60_000)
  await program.end('SIGTERM')
  expect(program.lines).toEqual(['started acme', 'aborted: false'])
})

// @module-tag ecosystem
// @module-tag postgresql
// @module-tag posix
/**
 * The payment of "Idempotent requests", on the packed package, charges once however its first
 * attempt ends.
 */
import { mkdirSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { beforeAll, expect, it } from 'vitest'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { databases } from '../../engines/postgres/databases.ts'
import { codeOf, type Edits, edit } from '../../support/docs/blocks.mjs'
import { ecosystemModules } from '../../support/package/ecosystem.ts'
import { pack, run } from '../../support/package/packed.ts'
import { Program } from '../../support/processes/program.ts'
import { until } from '../../support/until.ts'

const cluster = databases()
const sql = async (text: string) => (await cluster.owner.query(text)).rows

const DATABASE = `
import knex from 'knex'
const db = knex({ client: 'pg', connection: process.env.DATABASE_URL })`

const CALLER = `
const outcome = await pay(db, process.argv[2], '1', 30).catch((error) => error.name)
console.log('outcome:', JSON.stringify(outcome))
await db.destroy()`

const SERVER = `
import { createServer } from 'node:http'
const server = createServer(async (request, response) => {
  const outcome = await pay(db, request.url.slice(1), '1', 30).catch((error) => error.name)
  response.writeHead(200, { connection: 'close' }).end(outcome)
}).listen(0, '127.0.0.1', () => console.log('listening on', server.address().port))
process.once('SIGTERM', () => server.close(() => db.destroy()))`

const RESULT = 'return { paid: amount }'
const KILL = "process.kill(process.pid, 'SIGKILL')"

let project: string
let programs = 0

/** Runs the recipe, with some replacements, and the code that calls it. */
function start(caller: string, args: string[] = [], edits: Edits = {}): Program {
  const file = join(project, `pay-${++programs}.mts`)
  writeFileSync(file, edit(codeOf('chargeOnceIn'), edits) + DATABASE + caller)
  return new Program(file, args, { DATABASE_URL: cluster.server.url })
}

/** Each run returns another result, which the printed recipe does not. */
const startServer = () => start(SERVER, [], { [RESULT]: "return 'paid as ' + crypto.randomUUID()" })

async function request(server: Program, user: string): Promise<string> {
  const [, port] = await server.waitForLine(/^listening on (\d+)$/, 120_000)
  return await fetch(`http://127.0.0.1:${port}/${user}`)
    .then((response) => response.text())
    .catch(() => 'disconnected')
}

const outcomeOf = async (program: Program) => (await program.waitForLine(/^outcome: (.*)/))[1]

async function expectOneChargeAfterRetry(user: string): Promise<void> {
  await using retry = start(CALLER, [user])
  expect(await outcomeOf(retry)).toBe('{"paid":30}')
  expect(await sql(`SELECT balance FROM accounts WHERE id = '${user}'`)).toEqual([{ balance: 70 }])
}

beforeAll(async () => {
  project = temporaryFolder('holdfast-payment-')
  // The package has no dependencies, so this equals `npm install`, which takes much longer.
  const installed = join(project, 'node_modules/holdfast')
  mkdirSync(installed, { recursive: true })
  run('tar', ['-xzf', pack(project).tarball, '--strip-components=1'], installed)
  symlinkSync(join(ecosystemModules, 'knex'), join(project, 'node_modules/knex'))
  await sql(run(process.execPath, ['dist/cli/main.js', 'postgres', 'once-in-schema'], installed))
  await sql(`CREATE TABLE accounts AS
    SELECT unnest('{before,after,keyless,changed}'::text[]) AS id, 100 AS balance`)
})

it.each([
  ['before', { [RESULT]: KILL }],
  ['after', { 'String(amount) }))': `String(amount) })).then(() => ${KILL})` }],
])('charges once if the process is killed %s the commit', async (user, edits) => {
  await using first = start(CALLER, [user], edits)
  await first.end()
  expect(first.child.signalCode).toBe('SIGKILL')
  await expectOneChargeAfterRetry(user)
})

it('rejects payments without a user or a request ID, and charges nothing', async () => {
  await using program = start(`
    for (const [user, id] of [['keyless'], ['keyless', null], ['keyless', ''], [undefined, '1']]) {
      console.log(await pay(db, user, id, 30).catch((error) => error.name))
    }
    await db.destroy()`)
  expect([await program.end(), program.lines]).toEqual([0, Array(4).fill('TypeError')])
  expect(await sql("SELECT balance FROM accounts WHERE id = 'keyless'")).toEqual([{ balance: 100 }])
})

it('rejects a request ID that is reused for another amount', async () => {
  await expectOneChargeAfterRetry('changed')
  await using other = start(edit(CALLER, { 30: '31' }), ['changed'])
  expect(await outcomeOf(other)).toBe('"FingerprintError"')
})

it('fails without an account, and charges a retry once the account exists', async () => {
  await using first = start(CALLER, ['absent'])
  expect(await outcomeOf(first)).toBe('"Error"')
  await sql("INSERT INTO accounts VALUES ('absent', 100)")
  await expectOneChargeAfterRetry('absent')
})

it('charges once in three processes, with concurrent requests, retries and a kill', async () => {
  await using first = startServer()
  await using second = startServer()
  await using third = startServer()
  const servers = [first, second, third]
  const healthy = Array.from({ length: 20 }, (_, index) => `healthy-${index}`)
  const interrupted = Array.from({ length: 5 }, (_, index) => `interrupted-${index}`)
  const users = [...healthy, ...interrupted]
  await sql(`INSERT INTO accounts SELECT unnest('{${users.join()}}'::text[]), 100`)

  const results = new Map<string, string>()
  /** Sends the request twice to each server, all at once. */
  async function payEverywhere(user: string, targets: Program[]): Promise<void> {
    const replies = await Promise.all([...targets, ...targets].map((one) => request(one, user)))
    const result = results.get(user) ?? (replies[0] as string)
    results.set(user, result)
    expect(result, user).toMatch(/^paid as \S+$/)
    expect(new Set(replies), user).toEqual(new Set([result]))
    const balances = await sql(`SELECT balance FROM accounts WHERE id = '${user}'`)
    expect(balances, user).toEqual([{ balance: 70 }])
  }
  const logOf = ({ lines }: Program) => lines.filter((line) => !line.startsWith('listening on'))

  await Promise.all(healthy.map((user) => payEverywhere(user, servers)))
  expect(servers.flatMap(logOf)).toEqual([])

  // The first process dies between its claims and its debits, while the others wait for it.
  await sql("BEGIN; SELECT FROM accounts WHERE id LIKE 'interrupted-%' FOR UPDATE")
  const lost = Promise.all(interrupted.map((user) => request(first, user)))
  const blocked = `SELECT FROM pg_locks
    WHERE NOT granted AND pg_backend_pid() = ANY (pg_blocking_pids(pid))`
  await until(async () => (await sql(blocked)).length === interrupted.length, {
    what: 'the debits',
  })
  const retries = Promise.all(interrupted.map((user) => payEverywhere(user, [second, third])))
  const waiters = "SELECT FROM pg_locks WHERE NOT granted AND locktype = 'transactionid'"
  await until(async () => (await sql(waiters)).length >= 3 * interrupted.length, {
    what: 'the duplicates',
  })
  await first.end('SIGKILL')
  await sql('COMMIT')
  expect(await lost).toEqual(interrupted.map(() => 'disconnected'))
  await retries

  await using replacement = startServer()
  const running = [replacement, second, third]
  await Promise.all(users.map((user) => payEverywhere(user, running)))
  expect(await Promise.all(running.map((server) => server.end('SIGTERM')))).toEqual([0, 0, 0])
  expect(running.flatMap(logOf)).toEqual([])
})

// @module-tag postgresql
// @module-tag posix
/** The payment of "Going to production" charges once, however its first attempt ends. */
import { mkdirSync, mkdtempSync, readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect } from 'holdfast'
import { beforeAll, expect, it } from 'vitest'
import { databases } from '../../engines/postgres/databases.ts'
import { root } from '../../support/packed.ts'
import { Program } from '../../support/program.ts'
import { reaper } from '../../support/reaper.ts'
import { until } from '../../support/until.ts'

const page = readFileSync(join(root, 'docs/guides/production.md'), 'utf8')
const [, recipe = ''] = /### PostgreSQL.*?```ts\n(.*?)```/s.exec(page) ?? []
const cluster = databases()
const sql = async (text: string) => (await cluster.owner.query(text)).rows

/** A signal makes `maxHoldMs` pass, so that no step depends on the machine's speed. */
const CALLER = `
let innermost
holdfast.on('granted', ({ lease }) => { innermost = lease })
holdfast.on('lost', ({ error }) => console.log('lost:', error.reason))
process.on('SIGUSR2', () => innermost.keepAlive.setMaxHold(1))
console.log('outcome:', await pay(process.argv[2], '1', 30).catch((error) => error.name))
await holdfast.close()
await pool.end()`

function start(user: string, from = '', to = ''): Program {
  expect(recipe).toContain(from)
  const code = recipe.replace(from, to).replaceAll(/, type Lease|: (string|number|Lease)\b/g, '')
  // Here, `holdfast` resolves to the built package.
  mkdirSync(join(root, '.examples'), { recursive: true })
  const folder = mkdtempSync(join(root, '.examples/run-'))
  reaper.watchFolder(folder)
  writeFileSync(join(folder, 'pay.mjs'), code + CALLER)
  return new Program(join(folder, 'pay.mjs'), [user], { HOLDFAST_URL: cluster.server.url })
}

const outcomeOf = async (program: Program) => (await program.waitForLine(/^outcome: (.*)/))[1]

async function expectOneChargeAfterRetry(user: string): Promise<void> {
  await using retry = start(user)
  expect(await outcomeOf(retry)).toBe('paid')
  expect(await sql(`SELECT balance FROM accounts WHERE id = '${user}'`)).toEqual([{ balance: 70 }])
}

beforeAll(async () => {
  await sql(`CREATE TABLE public.payments (key text UNIQUE);
    CREATE TABLE public.accounts AS
      SELECT unnest('{slow,nested,before,after}'::text[]) AS id, 100 AS balance`)
})

it.each([
  ['slow', 'charge', 'paid'],
  ['nested', '() => holdfast.mutex(user).run(charge)', 'LeaseLostError'],
])('charges once if a %s transaction outlasts its lease', async (user, work, outcome) => {
  await sql('BEGIN; LOCK accounts')
  await using first = start(user, 'key, charge,', `key, ${work},`)
  const blocked = "SELECT FROM pg_locks WHERE relation = 'accounts'::regclass AND NOT granted"
  await until(async () => (await sql(blocked)).length, { what: 'the debit', timeoutMs: 30_000 })
  first.child.kill('SIGUSR2')
  await first.waitForLine(/^lost: overdue/)
  await sql('COMMIT')
  expect(await outcomeOf(first)).toBe(outcome)
  await expectOneChargeAfterRetry(user)
})

it.each([
  ['before', "await client.query('COMMIT')"],
  ['after', "return 'paid'"],
])('charges once if the process is killed %s the commit', async (user, line) => {
  await using first = start(user, line, "process.kill(process.pid, 'SIGKILL')")
  await first.end()
  expect(first.child.signalCode).toBe('SIGKILL')
  // Saves the wait for the lease to expire.
  await using operator = await connect(cluster.server.url)
  await operator.forceRelease(`payment:${user}:1`)
  await expectOneChargeAfterRetry(user)
})

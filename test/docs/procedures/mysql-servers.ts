import { appendFile } from 'node:fs/promises'
import { connect } from 'holdfast'
import { createConnection } from 'mysql2/promise'
import { assert, expect, onTestFinished } from 'vitest'
import { type RunningMysql, startMysql } from '../../support/servers/mysql.ts'
import { until } from '../../support/until.ts'

/** Starts a server that ends with the test: a primary with order 1, or a replica of `primary`. */
export async function start(
  flavor: RunningMysql['flavor'],
  primary?: RunningMysql,
): Promise<RunningMysql> {
  const server = await startMysql({ flavor, keepsDefaults: true })
  onTestFinished(async () => await server[Symbol.asyncDispose]())
  if (primary) await server.follow(primary)
  else await server.query('CREATE TABLE orders (id int PRIMARY KEY); INSERT INTO orders VALUES (1)')
  return server
}

function forMariadb(block: string): string {
  return block
    .replaceAll('SET PERSIST', 'SET GLOBAL')
    .replace(/rpl_semi_sync\w+/gi, (name) =>
      name.replace('source', 'master').replace('replica', 'slave'),
    )
}

export function save(server: RunningMysql, line: string): Promise<void> {
  return appendFile(server.optionFile, `[mysqld]\n${line}\n`)
}

/** Runs a block and saves its settings, as the page says under "Changing a live server". */
export async function run(server: RunningMysql, block: string): Promise<Record<string, unknown>[]> {
  const sql = server.flavor === 'mariadb' ? forMariadb(block) : block
  const rows = await server.query(sql)
  for (const [, setting] of sql.matchAll(/SET (?:PERSIST|GLOBAL) ([^;]+)/g)) {
    await save(server, `${setting}`)
  }
  return rows
}

/** Restarts the primary last, so that the replicas must reconnect by themselves. */
export async function restart(primary: RunningMysql, ...replicas: RunningMysql[]): Promise<void> {
  await Promise.all(replicas.map((server) => server.restart('shutdown')))
  await primary.restart('shutdown')
}

/** The action of a step that runs its block on one server after another. */
export function on(...servers: RunningMysql[]): (block: string) => Promise<void> {
  return async (block) => {
    for (const server of servers) await run(server, block)
  }
}

/** Commits an order as the application's user, which a read-only server refuses. */
export async function addOrder(server: RunningMysql, id: number): Promise<void> {
  const connection = await createConnection(server.url)
  try {
    await connection.query('INSERT INTO orders VALUES (?)', [id])
  } finally {
    connection.destroy()
  }
}

/** Commits order `id` on the first server, and expects every order up to it on all of them. */
export async function expectWrite(
  id: number,
  primary: RunningMysql,
  ...replicas: RunningMysql[]
): Promise<void> {
  await addOrder(primary, id)
  for (const replica of replicas) await replica.catchUp(primary)
  for (const server of [primary, ...replicas]) {
    expect(await server.query('SELECT id FROM orders ORDER BY id')).toEqual(
      Array.from({ length: id }, (_, index) => ({ id: index + 1 })),
    )
  }
}

/** Waits until a statement returns a row with this value in some column. */
export async function untilShown(
  server: RunningMysql,
  sql: string,
  value: RegExp,
  timeoutMs = 120_000,
): Promise<void> {
  const matches = (row: object) => Object.values(row).some((one) => value.test(`${one}`))
  await until(async () => (await run(server, sql)).some(matches), {
    what: `${value} in ${sql}`,
    timeoutMs,
    everyMs: 50,
  })
}

const OPTIONS = {
  ttlMs: 120_000,
  connectTimeoutMs: 60_000,
  commandTimeoutMs: 60_000,
  requestTimeoutMs: 120_000,
}

/** The advice for long leases, by finding code. It omits the trial lock, whose commit can hang. */
export async function adviceOn(server: RunningMysql): Promise<Record<string, string>> {
  await using holdfast = await connect(server.url, OPTIONS)
  const findings = await holdfast.engine.diagnose?.({ ...OPTIONS, quick: false })
  assert(findings)
  return Object.fromEntries(findings.map(({ code, advice }) => [code, advice]))
}

/** Connects like a new process, and runs a job whose first result is stored. */
export async function runOnce(server: RunningMysql, result: string): Promise<unknown> {
  await using holdfast = await connect(server.url, OPTIONS)
  return await holdfast.once('invoice', () => result)
}

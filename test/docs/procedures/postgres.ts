import { execFile } from 'node:child_process'
import { join } from 'node:path'
import { promisify } from 'node:util'
import { connect, type Finding, type Holdfast } from 'holdfast'
import pg from 'pg'
import { expect } from 'vitest'
import { sql } from '../../engines/postgres/recovery/helpers.ts'
import { root } from '../../support/package/packed.ts'
import type { RunningPostgres } from '../../support/servers/postgres.ts'
import { PostgresGroup, restart } from '../../support/servers/postgres-group.ts'
import { until } from '../../support/until.ts'

const run = promisify(execFile)

export const ORDERS = 'CREATE TABLE public.orders (item text)'
export const NEW_ORDER = "INSERT INTO public.orders VALUES ('new')"

export function open(url: string): Promise<Holdfast> {
  return connect(url, { commandTimeoutMs: 60_000 })
}

/** Starts servers that have an application's data. */
export async function startShop(size: number, settings?: string[]): Promise<PostgresGroup> {
  const group = await PostgresGroup.start(size, settings)
  await sql(
    group.url,
    `${ORDERS}; INSERT INTO public.orders SELECT 'old' FROM generate_series(1, 100)`,
  )
  return group
}

/** Pastes a block into psql, and resolves to its output. */
export async function psql({ programs, url }: RunningPostgres, block: string): Promise<string> {
  const running = run(join(programs, 'psql'), ['-XAtq', '-v', 'ON_ERROR_STOP=1', url])
  running.child.stdin?.end(block)
  return (await running).stdout.trim()
}

/** Runs a shell block, in which `variable` is the server's URL, and resolves to its output. */
export async function shell(
  server: RunningPostgres,
  variable: string,
  block: string,
): Promise<string> {
  const cli = `holdfast() { "${process.execPath}" "${join(root, 'dist/cli/main.js')}" "$@"; }`
  const env = { PATH: `${server.programs}:${process.env['PATH']}`, [variable]: server.url }
  const { stdout, stderr } = await run('bash', ['-euo', 'pipefail', '-c', `${cli}\n${block}`], {
    env,
  })
  expect(stderr).not.toContain('ERROR')
  return stdout
}

/** The findings that fail doctor, except for latency, which depends on this machine's load. */
export async function problemsAt(url: string): Promise<Finding[]> {
  await using holdfast = await open(url)
  const findings = await holdfast.diagnose()
  return findings.filter(({ code, severity }) => severity !== 'note' && code !== 'latency')
}

export async function adviceAt(url: string, code: string): Promise<string> {
  return (await problemsAt(url)).find((finding) => finding.code === code)?.advice ?? `no ${code}`
}

/** A commit hangs if it waits for a synchronous standby, and there is none. */
export async function write({ url }: RunningPostgres): Promise<'committed' | 'hangs'> {
  const client = new pg.Client(url)
  await client.connect()
  const { rows } = await client.query('SELECT pg_backend_pid() AS pid')
  const insert = client.query(NEW_ORDER)
  let isSettled = false
  void Promise.allSettled([insert]).then(() => {
    isSettled = true
  })
  const stuck = `SELECT true FROM pg_stat_activity WHERE pid = ${rows[0].pid} AND wait_event = 'SyncRep'
    AND NOT EXISTS (SELECT FROM pg_stat_replication WHERE sync_priority > 0)`
  const outcome = await until(
    async () => (isSettled ? 'committed' : (await sql(url, stuck)) === true && 'hangs'),
    { what: 'the commit', timeoutMs: 60_000 },
  )
  if (outcome === 'hangs') await sql(url, `SELECT pg_cancel_backend(${rows[0].pid})`)
  await insert
  await client.end()
  return outcome
}

export async function expectToWork({ primary }: PostgresGroup): Promise<void> {
  expect(await write(primary)).toBe('committed')
  expect(await sql(primary.url, "SELECT count(*) FROM public.orders WHERE item = 'old'")).toBe(
    '100',
  )
}

/** Restarts every server and switches over. If a standby would remain, it then kills the primary. */
export async function expectToSurvive(group: PostgresGroup): Promise<void> {
  // The primary comes last, so that the standbys must reconnect by themselves.
  for (const server of [...group.standbys, group.primary]) await restart(server)
  await group.untilStreaming()
  await expectToWork(group)
  await group.switchOver()
  await expectToWork(group)
  if (group.standbys.length < 2) return
  // Otherwise the standby that is not promoted could be ahead.
  const spare = group.standbys[1] as RunningPostgres
  await spare.stop('shutdown')
  await expectToWork(group)
  await group.catchUp()
  await group.primary.stop('crash')
  await spare.start()
  await group.promote()
  await expectToWork(group)
}

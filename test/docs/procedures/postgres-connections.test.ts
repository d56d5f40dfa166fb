// @module-tag full
// @module-tag postgresql
import { connect } from 'holdfast'
import pg from 'pg'
import { expect, it } from 'vitest'
import { sql } from '../../engines/postgres/recovery/helpers.ts'
import type { RunningPostgres } from '../../support/servers/postgres.ts'
import { addLine, type PostgresGroup, restart } from '../../support/servers/postgres-group.ts'
import { expectToSurvive, expectToWork, open, psql, startShop } from './postgres.ts'
import { follow, linkIn } from './procedure.ts'

/** All but one of the default 100 connections are reserved, so one client fills the server. */
async function startFull() {
  const group = await startShop(3, ['superuser_reserved_connections=99'])
  await sql(group.url, 'CREATE USER app; GRANT CREATE ON DATABASE postgres TO app')
  const url = group.url.replace('holdfast@', 'app@')
  const other = new pg.Client(group.url)
  await other.connect()
  // connect retries a full server until its timeout.
  const message = await connect(url, { connectTimeoutMs: 10_000 }).then(() => 'connected', String)
  await other.end()
  return { group, url, link: linkIn(message) }
}

async function raiseLimit(group: PostgresGroup, link: string): Promise<void> {
  const { primary, standbys, servers } = group
  let statement = ''
  const apply = async (server: RunningPostgres) => {
    await psql(server, statement)
    await restart(server)
    await group.untilStreaming()
    await expectToWork(group)
  }
  await follow(link, [
    async (show) => {
      for (const server of [primary, ...standbys])
        expect(await psql(server, show)).toMatch(/^[12]00$/)
    },
    async (line) => {
      for (const server of servers.filter(({ pid }) => pid === 0)) {
        await addLine(server, 'postgresql.auto.conf', line)
        await server.start()
      }
    },
    async (set) => {
      statement = set
      for (const standby of standbys) await apply(standby)
    },
    () => apply(primary),
  ])
}

it('raises the connection limit, and keeps the standbys', async () => {
  const { group, url, link } = await startFull()
  await raiseLimit(group, link)
  await expectToSurvive(group)
  await using holdfast = await open(url)
  expect(await holdfast.mutex('a').run(() => 'ran')).toBe('ran')
})

it('repairs the standbys that stop if only the primary gets a higher limit', async () => {
  const { group, link } = await startFull()
  const { primary, successor } = group
  await sql(primary.url, 'ALTER SYSTEM SET max_connections = 200')
  await restart(primary)
  for (const standby of group.standbys) {
    await expect.poll(() => standby.log(), { timeout: 60_000 }).toContain('recovery has paused')
  }
  await expect(restart(successor)).rejects.toThrow('insufficient parameter settings')
  await raiseLimit(group, link)
  await expectToSurvive(group)
})

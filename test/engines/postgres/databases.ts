import { readFileSync } from 'node:fs'
import type { Finding, Holdfast } from 'holdfast'
import pg from 'pg'
import { afterAll, beforeAll, onTestFinished } from 'vitest'
import { ADVISORY_CLASS } from '../../../src/engines/postgres/protocol.ts'
import { type RunningPostgres, startPostgres } from '../../support/servers/postgres.ts'
import { until } from '../../support/until.ts'

/** Matches a listener's row in `pg_locks`. Calls briefly hold advisory locks too, but not this one. */
export const IS_LISTENER_LOCK: string = `locktype = 'advisory' AND classid = ${ADVISORY_CLASS} AND objid = pid`

/** An empty database. Call it to get its URL for a user. */
export interface Database {
  (user?: string): string
  /** The name of the database. */
  readonly databaseName: string
}

/** A server for the tests of one file. */
export interface Databases {
  readonly server: RunningPostgres
  /** A superuser connection. */
  readonly owner: pg.Client
  readonly database: (name: string) => Promise<Database>
  /** Creates a role with only the LOGIN attribute, and resolves to its name. */
  readonly user: (name: string) => Promise<string>
  /** How many connections listen for grants in a database. */
  readonly listeners: (database: Database) => Promise<number>
}

/** Starts a server before the tests of a `describe`, and stops it after them. */
export function databases(): Databases {
  let server: RunningPostgres
  let owner: pg.Client
  let count = 0
  beforeAll(async () => {
    server = await startPostgres()
    owner = new pg.Client(server.url)
    await owner.connect()
  })
  afterAll(async () => {
    await owner.end()
    await server[Symbol.asyncDispose]()
  })
  return {
    get server() {
      return server
    },
    get owner() {
      return owner
    },
    async database(name) {
      const databaseName = `${name}_${++count}`
      await owner.query(`CREATE DATABASE ${databaseName}`)
      const url = (user = 'holdfast') =>
        `postgres://${user}@127.0.0.1:${server.port}/${databaseName}`
      return Object.assign(url, { databaseName })
    },
    async user(name) {
      const role = `${name}_${++count}`
      await owner.query(`CREATE ROLE ${role} LOGIN`)
      return role
    },
    async listeners({ databaseName }) {
      const { rows } = await owner.query(`SELECT count(*)::int AS listening
        FROM pg_locks l JOIN pg_database d ON d.oid = l.database
        WHERE d.datname = '${databaseName}' AND ${IS_LISTENER_LOCK}`)
      return rows[0].listening as number
    },
  }
}

/** A connection that lasts until the test ends. */
export async function openClient(url: string): Promise<pg.Client> {
  const client = new pg.Client(url)
  await client.connect()
  onTestFinished(() => client.end())
  return client
}

/** The installation statement of a released schema version. */
export function releasedSchema(version: number): string {
  return readFileSync(new URL(`fixtures/schema-v${version}.sql`, import.meta.url), 'utf8')
}

/** The diagnosis, without the finding that the test servers run with `fsync=off`. */
export async function findingsOf(holdfast: Holdfast): Promise<Finding[]> {
  return (await holdfast.diagnose()).filter(({ code }) => code !== 'weak-durability')
}

/** Hands a lock from one caller to another that waits for it. */
export async function handOver(holdfast: Holdfast): Promise<void> {
  const lease = await holdfast.mutex('a').acquire()
  const next = holdfast.mutex('a').acquire()
  await until(async () => (await holdfast.inspect('a'))?.waiting === 1, { what: 'a waiter' })
  await lease.release()
  await (await next).release()
}

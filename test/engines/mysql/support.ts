import type { Engine } from 'holdfast'
import { type MysqlOptions, mysql } from 'holdfast/mysql'
import { type Connection, createConnection } from 'mysql2/promise'
import { afterAll, beforeAll, describe, onTestFinished } from 'vitest'
import { type RunningMysql, startMysql } from '../../support/servers/mysql.ts'

export type Flavor = 'mysql' | 'mariadb'

export interface Database {
  readonly name: string
  readonly url: string
  /** Runs statements as root in this database, and returns the rows of the last one. */
  readonly sql: (text: string) => Promise<Record<string, unknown>[]>
}

export interface Fixture {
  readonly flavor: Flavor
  readonly server: () => RunningMysql
  /** Creates an empty database. */
  readonly database: () => Promise<Database>
}

/** Declares tests on one server of each kind. The file declares the tags `mysql` and `mariadb`. */
export function describeFlavors(declare: (fixture: Fixture) => void, args: string[] = []): void {
  const declareOn = (flavor: Flavor): void => {
    let server: RunningMysql
    let count = 0
    beforeAll(async () => {
      server = await startMysql({ flavor, args })
    })
    afterAll(() => server[Symbol.asyncDispose]())
    declare({
      flavor,
      server: () => server,
      async database() {
        const name = `db${++count}`
        await server.query(`CREATE DATABASE ${name}`)
        const sql = async (text: string) =>
          (await server.query<Record<string, unknown>[]>(`USE ${name}; ${text}`)).at(-1) ?? []
        return { name, url: server.url.replace(/app$/, name), sql }
      },
    })
  }
  describe('mysql', () => declareOn('mysql'))
  describe('mariadb', { tags: ['full'] }, () => declareOn('mariadb'))
}

export function openEngine(url: string, options: MysqlOptions = {}): Engine {
  const engine = mysql(url, { commandTimeoutMs: 20_000, connectTimeoutMs: 30_000, ...options })
  onTestFinished(() => engine.close())
  return engine
}

export async function openConnection(url: string): Promise<Connection> {
  const connection = await createConnection(url)
  connection.on('error', () => {})
  onTestFinished(() => connection.destroy())
  return connection
}

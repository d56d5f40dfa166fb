/** The servers of the README's service, and how each of them fails. */
import { loadBinding } from '../../../../src/engines/sqlite/driver/binding.ts'
import { startMongodb } from '../../../support/servers/mongodb.ts'
import { startMysql } from '../../../support/servers/mysql.ts'
import { startPostgres } from '../../../support/servers/postgres.ts'
import { type StartOptions, startServer } from '../../../support/servers/servers.ts'
import { until } from '../../../support/until.ts'

export const FAULTS = ['restart', 'crash'] as const
export type Fault = (typeof FAULTS)[number]

export interface Site extends AsyncDisposable {
  readonly url: string
  /** The application's own database. */
  readonly databaseUrl?: string
  /** The engine's default TTL, unless it is 10 s. */
  readonly ttlMs?: number
  /** Set if a crash loses the results of `once`. */
  readonly isVolatile?: true
  /** Set if there is no server, so that a crash is one of a replica. */
  readonly isEmbedded?: true
  stop(fault: Fault): Promise<unknown>
  start(): Promise<unknown>
}

async function redis(options: StartOptions): Promise<Site> {
  const server = await startServer({ ...options, keepsDefaults: true })
  return {
    // Holdfast takes this form of 127.0.0.1 for another machine, as a production server is.
    url: `redis://127.1:${server.port}`,
    stop: (fault) => server.kill(fault === 'crash' ? 'SIGKILL' : 'SIGTERM'),
    start: () => server.start(),
    [Symbol.asyncDispose]: () => server.stop(),
  }
}

async function postgres(): Promise<Site> {
  const server = await startPostgres()
  return {
    url: server.url,
    databaseUrl: server.url,
    stop: (fault) => server.stop(fault === 'crash' ? 'crash' : 'shutdown'),
    start: () => server.start(),
    [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
  }
}

export const sites = {
  redis: () => redis({ args: ['--appendonly', 'yes', '--appendfsync', 'always'] }),

  /** It saves a snapshot when it shuts down, and is empty after a crash. */
  'redis-stock': async () => ({ ...(await redis({})), isVolatile: true }),

  postgres,

  async mysql() {
    const server = await startMysql()
    return {
      url: server.url,
      stop: (fault) => (fault === 'crash' ? server.kill() : server.stop()),
      start: () => server.start(),
      [Symbol.asyncDispose]: () => server[Symbol.asyncDispose](),
    }
  },

  async mongodb() {
    const replicaSet = await startMongodb()
    const member = await replicaSet.primary()
    return {
      url: replicaSet.url,
      ttlMs: 60_000,
      async stop(fault) {
        if (fault === 'crash') return await member.kill()
        // Its shutdown can hang, and a service manager then kills it too.
        const timer = setTimeout(() => void member.kill(), 60_000)
        await member.stop()
        clearTimeout(timer)
      },
      start: () => member.start().then(() => replicaSet.primary()),
      [Symbol.asyncDispose]: () => replicaSet[Symbol.asyncDispose](),
    }
  },

  /** In place of a restart, another program keeps the file locked. */
  async sqlite(folder) {
    const file = `${folder}/locks.db`
    let unlock = (): void => {}
    return {
      url: `sqlite:${file}`,
      isEmbedded: true,
      stop() {
        const connection = loadBinding()(file)
        unlock = () => connection.close()
        const lock = (): boolean => (connection.exec('BEGIN IMMEDIATE'), true)
        return until(lock, { what: 'the write lock' })
      },
      start: async () => unlock(),
      [Symbol.asyncDispose]: async () => {},
    }
  },

  /** The locks are on a healthy Redis, and the application's PostgreSQL fails. */
  async application() {
    const [engine, database] = await Promise.all([redis({}), postgres()])
    return {
      ...database,
      url: engine.url,
      async [Symbol.asyncDispose]() {
        await Promise.all([engine, database].map((each) => each[Symbol.asyncDispose]()))
      },
    }
  },
} as const satisfies Record<string, (folder: string) => Promise<Site>>

export type SiteName = keyof typeof sites

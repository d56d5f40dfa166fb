import { appendFile } from 'node:fs/promises'
import { join } from 'node:path'
import { onTestFinished } from 'vitest'
import { catchUp, sql, untilTrue } from '../../engines/postgres/recovery/helpers.ts'
import { type Proxy, startProxy } from '../network/proxy.ts'
import { type RunningPostgres, startPostgres } from './postgres.ts'

/** Starts a server with default settings, which is removed when the current test ends. */
export async function startForTest(
  options?: Parameters<typeof startPostgres>[0],
): Promise<RunningPostgres> {
  const server = await startPostgres({ keepsDefaults: true, ...options })
  onTestFinished(async () => await server[Symbol.asyncDispose]())
  return server
}

export function addLine(server: RunningPostgres, file: string, line: string): Promise<void> {
  return appendFile(join(server.data, file), `${line}\n`)
}

/** Changes a setting with ALTER SYSTEM, and waits until it applies. */
export async function configure(
  { url }: RunningPostgres,
  name: string,
  value: string,
): Promise<void> {
  await sql(url, `ALTER SYSTEM SET ${name} = '${value}'`)
  await sql(url, 'SELECT pg_reload_conf()')
  await untilTrue(url, `current_setting('${name}') = '${value}'`)
}

export async function restart(server: RunningPostgres): Promise<void> {
  await server.stop('shutdown')
  await server.start()
}

/** A primary and its standbys for the current test. The standbys start unnamed and asynchronous. */
export class PostgresGroup {
  readonly servers: readonly RunningPostgres[]
  /** An address that follows the primary. */
  readonly url: string
  primary: RunningPostgres
  readonly #proxy: Proxy

  static async start(size: number, settings: readonly string[] = []): Promise<PostgresGroup> {
    const primary = await startForTest({ settings })
    const servers = [primary]
    while (servers.length < size) servers.push(await startForTest({ settings, replicaOf: primary }))
    const proxy = await startProxy({ targetPort: primary.port, opaque: true })
    onTestFinished(() => proxy.stop())
    const group = new PostgresGroup(primary, servers, proxy)
    await group.untilStreaming()
    return group
  }

  private constructor(primary: RunningPostgres, servers: RunningPostgres[], proxy: Proxy) {
    this.primary = primary
    this.servers = servers
    this.#proxy = proxy
    this.url = Object.assign(new URL(primary.url), { port: proxy.port }).href
  }

  /** The standbys that are running. */
  get standbys(): RunningPostgres[] {
    return this.servers.filter((server) => server !== this.primary && server.pid !== 0)
  }

  /** The standby that is promoted next. */
  get successor(): RunningPostgres {
    const [first] = this.standbys
    if (first === undefined) throw new Error('No standby is running')
    return first
  }

  /** `db-1` for the first primary, and so on. */
  nameOf(server: RunningPostgres): string {
    return `db-${this.servers.indexOf(server) + 1}`
  }

  /** The primary's connection string. */
  get source(): string {
    return `host=127.0.0.1 port=${this.primary.port} user=holdfast`
  }

  untilStreaming(): Promise<void> {
    const count = `count(*) = ${this.standbys.length}`
    return untilTrue(
      this.primary.url,
      `${count} FROM pg_stat_replication WHERE state = 'streaming' AND replay_lsn IS NOT NULL`,
    )
  }

  async catchUp(): Promise<void> {
    for (const standby of this.standbys) await catchUp(this.primary, standby)
  }

  /** Points the standbys at the primary, each under its name. */
  async attachStandbys(): Promise<void> {
    for (const standby of this.standbys) {
      const name = this.nameOf(standby)
      await configure(standby, 'primary_conninfo', `${this.source} application_name=${name}`)
      await untilTrue(
        this.primary.url,
        `true FROM pg_stat_replication WHERE application_name = '${name}'`,
      )
    }
    await this.untilStreaming()
  }

  /** Replaces the primary, which must have been stopped. */
  async promote(): Promise<void> {
    this.primary = this.successor
    await sql(this.primary.url, 'SELECT pg_promote()')
    await this.attachStandbys()
    this.#proxy.retarget(this.primary.port)
  }

  async switchOver(): Promise<void> {
    const old = this.primary
    await old.stop('shutdown')
    await this.promote()
    await addLine(old, 'standby.signal', '')
    await old.start()
    await this.attachStandbys()
  }
}

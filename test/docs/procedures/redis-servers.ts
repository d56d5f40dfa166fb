import { appendFileSync } from 'node:fs'
import { join } from 'node:path'
import { connect, type Finding } from 'holdfast'
import { expect } from 'vitest'
import {
  type RunningServer,
  type StartOptions,
  startServer,
  untilReplicated,
} from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'

/** A slow machine must not look like an outage. */
export const TIMEOUTS = 'requestTimeoutMs=60000&commandTimeoutMs=30000&connectTimeoutMs=60000'

export const ORDERS = Array.from({ length: 300 }, (_, index) => `order:${index}`)

/** The findings that fail `doctor`, except for latency, which depends on this machine's load. */
export async function problemsOf(url: string, options = {}): Promise<Finding[]> {
  await using holdfast = await connect(url, { commandTimeoutMs: 30_000, ...options })
  const findings = await holdfast.diagnose()
  return findings.filter(({ severity, code }) => severity !== 'note' && !code.includes('latency'))
}

/** Waits for the recovery pause that follows a restart, as "Going to production" advises. */
export async function untilRecovered(url: string): Promise<void> {
  await using holdfast = await connect(`${url}?${TIMEOUTS}`)
  const hasEnded = async () => (await holdfast.recovery()) === null
  await until(hasEnded, { what: 'the recovery pause to end', timeoutMs: 90_000, everyMs: 200 })
}

export async function adviceOf(url: string, code: string, options = {}): Promise<string> {
  const finding = (await problemsOf(url, options)).find((one) => one.code === code)
  if (finding === undefined) throw new Error(`The diagnosis does not report ${code}`)
  return finding.advice
}

/** Runs each line on each server, and returns the replies. */
export async function runOn(servers: readonly RunningServer[], lines: string): Promise<string[]> {
  const replies = []
  for (const server of servers) {
    for (const line of lines.split('\n')) replies.push(await server.cli(...line.split(' ')))
  }
  return replies
}

export function addToFiles(servers: readonly RunningServer[], lines: string): void {
  for (const { dir } of servers) appendFileSync(join(dir, 'redis.conf'), `${lines}\n`)
}

/** A primary and its replicas as an application has them: with data and default settings. */
export class LiveRedis implements AsyncDisposable {
  /** The primary comes first. */
  readonly servers: RunningServer[] = []

  static async start(replicas: number, options: StartOptions = {}): Promise<LiveRedis> {
    const live = new LiveRedis()
    while (live.servers.length <= replicas) {
      live.servers.push(await startServer({ ...options, keepsDefaults: true }))
    }
    await live.primary.call('mset', ...ORDERS.flatMap((key) => [key, 'paid']))
    await live.#followPrimary()
    return live
  }

  get primary(): RunningServer {
    return this.servers[0]!
  }

  /** The number of the application's keys on each server. */
  countOrders(): Promise<unknown[]> {
    return Promise.all(this.servers.map((server) => server.call('exists', ...ORDERS)))
  }

  async restart(server: RunningServer): Promise<void> {
    await this.shutDown(server)
    await this.#start(server)
    await this.#followPrimary()
  }

  /** Stops the primary and promotes a replica, as the production configuration describes. */
  async losePrimary(): Promise<RunningServer> {
    await this.#followPrimary()
    const old = this.primary
    await this.shutDown(old)
    this.servers.push(this.servers.shift()!)
    await this.primary.call('replicaof', 'no', 'one')
    await this.#followPrimary()
    return old
  }

  async rejoin(server: RunningServer): Promise<void> {
    await this.#start(server)
    await this.#followPrimary()
  }

  /** Restarts every server, switches over, and restarts the new primary, with checks in between. */
  async expectToSurvive(): Promise<void> {
    for (const server of this.servers) await this.restart(server)
    await this.#expectData()
    if (this.servers.length > 1) {
      const old = await this.losePrimary()
      await this.#expectWrite()
      await this.rejoin(old)
      await this.restart(this.primary)
      await this.#expectData()
    }
    await this.#expectWrite()
  }

  async #expectData(): Promise<void> {
    expect(await this.countOrders(), 'keys were lost').toEqual(
      this.servers.map(() => ORDERS.length),
    )
  }

  async #expectWrite(): Promise<void> {
    expect(await this.primary.call('set', 'order:new', 'open')).toBe('OK')
  }

  /** A replica rewrites its append-only file after a full sync, and ignores SIGTERM meanwhile. */
  async shutDown(server: RunningServer): Promise<void> {
    const isRewriting = async () =>
      /aof_rewrite_(in_progress|scheduled):1/.test(await server.cli('info'))
    await until(async () => !(await isRewriting()), { what: 'the rewrite to end' })
    await server.kill('SIGTERM')
  }

  #start(server: RunningServer): Promise<void> {
    const { host, port } = this.primary
    return server.start({ args: server === this.primary ? [] : ['--replicaof', host, `${port}`] })
  }

  async #followPrimary(): Promise<void> {
    const { primary } = this
    const replicas = this.servers.slice(1).filter(({ running }) => running)
    if (replicas.length === 0) return
    await runOn(replicas, `replicaof ${primary.host} ${primary.port}`)
    await until(
      async () => {
        const [info = '', ...others] = await runOn([primary, ...replicas], 'info replication')
        return (
          info.match(/state=online,offset=\d+,lag=0/g)?.length === replicas.length &&
          !info.includes('min_slaves_good_slaves:0') &&
          others.every((other) => other.includes('master_link_status:up'))
        )
      },
      { what: 'the replicas to follow the primary', timeoutMs: 90_000, everyMs: 50 },
    )
    await untilReplicated(primary)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await Promise.all(this.servers.map((server) => server.stop()))
  }
}

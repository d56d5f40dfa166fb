import { rm, writeFile } from 'node:fs/promises'
import { join } from 'node:path'
import type { Daemon } from '../../../scripts/servers/daemon.mjs'
import type { ServerBinary, ServerName } from '../../../scripts/servers/obtain.mjs'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { redisServer } from '../../../scripts/servers/redis.mjs'
import { connect, type Reply } from '../clients/raw-redis.ts'
import { until } from '../until.ts'
import { declaredServer } from './declared.ts'
import { freePort } from './ports.ts'

export type { ServerName } from '../../../scripts/servers/obtain.mjs'
export { freePort }

export interface StartOptions {
  /** Which server to start; by default any supported one. */
  server?: ServerName
  /** Extra arguments, such as `['--maxmemory', '2mb']`, which override the defaults. */
  args?: readonly string[]
  port?: number
  /** The data directory. Defaults to a temporary one that `stop` removes. */
  dir?: string
  /** Files to write to that directory before the first start, by name. */
  files?: Readonly<Record<string, string>>
  /** The name of the configuration file among `files`. A Sentinel needs a writable one. */
  config?: string
  /**
   * Keeps the default snapshots and the delay before a full synchronization, which other tests turn
   * off. The server reads `redis.conf` in its data directory, which is empty unless `files` has it.
   */
  keepsDefaults?: boolean
  /** Further environment variables. */
  environment?: Readonly<Record<string, string>>
}

export interface RunningServer {
  readonly url: string
  readonly host: string
  readonly port: number
  readonly pid: number
  readonly dir: string
  readonly name: string
  readonly version: string
  /** False between `kill` and `start`, and after `stop`. */
  readonly running: boolean
  /** Stops the server permanently. May be called twice, and while paused. */
  stop(): Promise<void>
  /** Kills the process, by default with `SIGKILL`. Keeps the port and data for a later `start`. */
  kill(signal?: NodeJS.Signals): Promise<void>
  /** Starts a killed server again on the same port, with what it had on disk. */
  start(options?: { args?: readonly string[] }): Promise<void>
  /** Resolves when the server is ready or, with `whileLoading`, as soon as it replies. */
  restart(options: { keepData: boolean; whileLoading?: boolean }): Promise<void>
  /** Suspends the process: it keeps its connections and does not reply. */
  pause(): void
  resume(): void
  call(...args: (string | number)[]): Promise<Reply>
  /** Like `call`, but returns text: one line per array item, and an empty string for null. */
  cli(...args: (string | number)[]): Promise<string>
  [Symbol.asyncDispose](): Promise<void>
}

/** Starts an empty server without persistence, and waits until it replies. */
export async function startServer(options: StartOptions = {}): Promise<RunningServer> {
  const binary = await declaredServer(options.server ?? 'redis')
  const dir = options.dir ?? temporaryFolder('holdfast-server-')
  const files = { ...(options.keepsDefaults && { 'redis.conf': '' }), ...options.files }
  for (const [name, text] of Object.entries(files)) {
    await writeFile(join(dir, name), text)
  }

  for (let attempt = 1; ; attempt += 1) {
    const port = options.port ?? (await freePort())
    const server = new ServerProcess(binary, port, dir, options)
    try {
      await server.start()
      return server
    } catch (error) {
      // Another process may have bound the port since it was checked.
      const anotherPort = error instanceof PortTakenError && options.port === undefined
      if (anotherPort && attempt < 20) continue
      await server.stop()
      throw error
    }
  }
}

/** Starts a replica of a running server, of the same version, and waits until it is in sync. */
export async function startReplica(
  primary: RunningServer,
  options: Omit<StartOptions, 'server'> = {},
): Promise<RunningServer> {
  const args = ['--replicaof', primary.host, String(primary.port), ...(options.args ?? [])]
  const replica = await startServer({ ...options, server: primary.name as ServerName, args })
  await until(async () => (await replica.cli('info', 'replication')).includes('link_status:up'), {
    what: `the replica on port ${replica.port} to be linked to port ${primary.port}`,
    timeoutMs: 60_000,
  })
  await untilReplicated(primary)
  return replica
}

/**
 * Waits until every connected replica has acknowledged all earlier writes. After a full
 * synchronization the link is up, but the primary may stream nothing to it for another second.
 */
export async function untilReplicated(primary: RunningServer): Promise<void> {
  // A WAIT that blocks adds a request for acknowledgement to the stream, without writing a key.
  await primary.call('wait', 1000, 1)
  const replication = () => primary.cli('info', 'replication')
  const written = Number(/master_repl_offset:(\d+)/.exec(await replication())?.[1])
  await until(
    async () => {
      const replicas = [...(await replication()).matchAll(/state=(\w+),offset=(\d+)/g)]
      return (
        replicas.length > 0 &&
        replicas.every(([, state, offset]) => state === 'online' && Number(offset) >= written)
      )
    },
    { what: `the replicas of port ${primary.port} to catch up`, timeoutMs: 30_000, everyMs: 25 },
  )
}

export class PortTakenError extends Error {
  override name = 'PortTakenError'
}

/** Restores what `redisServer` turns off. */
const DEFAULT_SNAPSHOTS = ['--save', '3600', '1', '--save', '300', '100', '--save', '60', '10000']

/** Replicas synchronize immediately instead of after the default five seconds. */
const QUICK_SYNC = ['--repl-diskless-sync-delay', '0']

class ServerProcess implements RunningServer {
  readonly host = '127.0.0.1'
  readonly port: number
  readonly dir: string
  readonly name: string
  readonly version: string
  readonly #process: Daemon
  readonly #ownsDir: boolean
  #acceptsLoading = false

  constructor(binary: ServerBinary, port: number, dir: string, options: StartOptions) {
    this.port = port
    this.dir = dir
    this.name = binary.name
    this.version = binary.version
    this.#ownsDir = options.dir === undefined
    this.#process = redisServer(binary.bin, dir, {
      ...(options.keepsDefaults && { config: 'redis.conf' }),
      ...options,
      port,
      args: [...(options.keepsDefaults ? DEFAULT_SNAPSHOTS : QUICK_SYNC), ...(options.args ?? [])],
      acceptsLoading: () => this.#acceptsLoading,
    })
  }

  get url(): string {
    return `redis://${this.host}:${this.port}`
  }

  get running(): boolean {
    return this.#process.pid !== 0
  }

  get pid(): number {
    if (!this.running) throw new Error(`${this.name} is not running`)
    return this.#process.pid
  }

  async start({ whileLoading = false, args = [] as readonly string[] } = {}): Promise<void> {
    if (this.running) throw new Error(`${this.name} on port ${this.port} is running already`)
    this.#acceptsLoading = whileLoading
    try {
      await this.#process.start(args)
    } catch (error) {
      await this.kill()
      const { message } = error as Error
      throw /address already in use/i.test(message) ? new PortTakenError(message) : error
    }
  }

  kill(signal?: NodeJS.Signals): Promise<void> {
    return this.#process.kill(signal)
  }

  async stop(): Promise<void> {
    await this.kill()
    if (this.#ownsDir) await rm(this.dir, { recursive: true, force: true })
  }

  async restart(options: { keepData: boolean; whileLoading?: boolean }): Promise<void> {
    const { keepData, whileLoading = false } = options
    if (keepData) {
      // SAVE fails until the server has reaped the process that synchronized a replica.
      const persistence = async () => String(await this.call('info', 'persistence'))
      await until(async () => (await persistence()).includes('rdb_bgsave_in_progress:0'), {
        what: 'the background save to end',
      })
      await this.call('save')
    }
    await this.kill()
    if (!keepData) {
      await rm(join(this.dir, 'dump.rdb'), { force: true })
      await rm(join(this.dir, 'appendonlydir'), { recursive: true, force: true })
    }
    await this.start({ whileLoading })
  }

  pause(): void {
    this.#process.freeze()
  }

  resume(): void {
    this.#process.thaw()
  }

  async call(...args: (string | number)[]): Promise<Reply> {
    const connection = await connect(this.port)
    try {
      return await connection.call(...args)
    } finally {
      connection.close()
    }
  }

  async cli(...args: (string | number)[]): Promise<string> {
    return asText(await this.call(...args))
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }
}

function asText(reply: Reply): string {
  if (reply === null) return ''
  return Array.isArray(reply) ? reply.map(asText).join('\n') : String(reply)
}

import { type ChildProcess, spawn } from 'node:child_process'
import { once } from 'node:events'
import { closeSync, openSync } from 'node:fs'
import { mkdtemp, readFile, rm, writeFile } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout as wait } from 'node:timers/promises'
import { type ServerBinary, type ServerName } from '../../scripts/servers.mjs'
import { declaredServer } from './declared.ts'
import { freePort } from './ports.ts'
import { connect, type Reply } from './raw-redis.ts'
import { reaper } from './reaper.ts'
import { until } from './until.ts'

export type { ServerName } from '../../scripts/servers.mjs'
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
  const temporary = options.dir === undefined
  const dir = options.dir ?? (await mkdtemp(join(tmpdir(), 'holdfast-server-')))
  if (temporary) reaper.watchFolder(dir)
  for (const [name, text] of Object.entries(options.files ?? {})) {
    await writeFile(join(dir, name), text)
  }

  for (let attempt = 1; ; attempt += 1) {
    const port = options.port ?? (await freePort())
    const { args = [], config, environment = {} } = options
    const server = new ServerProcess({ binary, port, dir, args, temporary, config, environment })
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

interface Settings {
  binary: ServerBinary
  port: number
  dir: string
  args: readonly string[]
  /** Whether `stop` removes the directory. */
  temporary: boolean
  config: string | undefined
  environment: Readonly<Record<string, string>>
}

class ServerProcess implements RunningServer {
  readonly host = '127.0.0.1'
  readonly port: number
  readonly dir: string
  readonly name: string
  readonly version: string
  readonly #settings: Settings
  #child: ChildProcess | undefined

  constructor(settings: Settings) {
    this.#settings = settings
    this.port = settings.port
    this.dir = settings.dir
    this.name = settings.binary.name
    this.version = settings.binary.version
  }

  get url(): string {
    return `redis://${this.host}:${this.port}`
  }

  get running(): boolean {
    return this.#child !== undefined && !ended(this.#child)
  }

  get pid(): number {
    if (this.#child?.pid === undefined) throw new Error(`${this.name} is not running`)
    return this.#child.pid
  }

  async start({ whileLoading = false, args = [] as readonly string[] } = {}): Promise<void> {
    if (this.#child) throw new Error(`${this.name} on port ${this.port} is running already`)
    const log = openSync(this.#logFile, 'w')
    const child = spawn(this.#settings.binary.bin, [...this.#arguments(), ...args], {
      cwd: this.dir,
      stdio: ['ignore', log, log],
      env: { ...process.env, ...this.#settings.environment },
    })
    closeSync(log)
    reaper.watchProcess(child)
    // Neither a running server nor a forgotten one keeps the test process alive.
    child.unref()
    this.#child = child
    try {
      await this.#waitUntilReady(child, whileLoading)
    } catch (error) {
      await this.kill()
      throw error
    }
  }

  async kill(signal: NodeJS.Signals = 'SIGKILL'): Promise<void> {
    const child = this.#child
    if (!child) return
    if (!ended(child) && child.pid !== undefined) {
      child.ref()
      const exit = once(child, 'exit')
      child.kill(signal)
      // A suspended process handles no other signal. Do not resume it for SIGKILL, or it could
      // serve the requests that arrived in the meantime.
      if (signal !== 'SIGKILL') child.kill('SIGCONT')
      await exit
    }
    this.#child = undefined
  }

  async stop(): Promise<void> {
    await this.kill()
    if (this.#settings.temporary) await rm(this.dir, { recursive: true, force: true })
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
    this.#child?.kill('SIGSTOP')
  }

  resume(): void {
    this.#child?.kill('SIGCONT')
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

  get #logFile(): string {
    return join(this.dir, 'server.log')
  }

  #arguments(): string[] {
    const { config } = this.#settings
    const first = config === undefined ? [] : [join(this.dir, config)]
    const fixed = [...first, '--port', String(this.port), '--bind', this.host, '--dir', this.dir]
    // Replicas synchronize immediately instead of after the default five seconds.
    return [...fixed, '--save', '', '--repl-diskless-sync-delay', '0', ...this.#settings.args]
  }

  async #waitUntilReady(child: ChildProcess, whileLoading: boolean): Promise<void> {
    const over = new AbortController()
    const gone = new Promise<void>((resolve, reject) => {
      child.once('error', reject)
      child.once('exit', () => resolve())
    })
    const ready = this.#pollUntilReady(child, whileLoading, over.signal)
    try {
      await Promise.race([ready, gone, wait(20_000, undefined, { signal: over.signal })])
    } finally {
      over.abort()
    }
    if (!(await ready)) throw await this.#startFailure()
  }

  /**
   * Checks the PID, since another server may have bound the port first, and whether the server is
   * still loading, during which it refuses most commands.
   */
  async #pollUntilReady(
    child: ChildProcess,
    whileLoading: boolean,
    over: AbortSignal,
  ): Promise<boolean> {
    while (!over.aborted) {
      const info = await readServerInfo(this.port, over).catch(() => '')
      const ours = info.includes(`process_id:${child.pid}\r\n`)
      if (ours && (whileLoading || !info.includes('\r\nloading:1'))) return true
      await wait(5)
    }
    return false
  }

  async #startFailure(): Promise<Error> {
    const log = await readFile(this.#logFile, 'utf8')
    const last = log.trim().split('\n').slice(-5).join('\n')
    const message = `${this.name} ${this.version} did not start on port ${this.port}:\n${last}`
    return /address already in use/i.test(log) ? new PortTakenError(message) : new Error(message)
  }
}

/** Aborts with the signal, since the program that listens on the port may never reply. */
async function readServerInfo(port: number, over: AbortSignal): Promise<string> {
  const connection = await connect(port)
  const giveUp = (): void => connection.close()
  over.addEventListener('abort', giveUp)
  try {
    return asText(await connection.call('info'))
  } finally {
    over.removeEventListener('abort', giveUp)
    connection.close()
  }
}

function ended(child: ChildProcess): boolean {
  return child.exitCode !== null || child.signalCode !== null
}

function asText(reply: Reply): string {
  if (reply === null) return ''
  return Array.isArray(reply) ? reply.map(asText).join('\n') : String(reply)
}

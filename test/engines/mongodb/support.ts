import { randomBytes } from 'node:crypto'
import { type ConnectOptions, connect, type Engine, type Holdfast } from 'holdfast'
import { connectMongodb, type MongodbOptions } from 'holdfast/mongodb'
import { MongoClient, type MongoClientOptions } from 'mongodb'
import { afterAll, beforeAll, onTestFinished, vi } from 'vitest'
import {
  type RunningMongodb,
  type MongodbOptions as ServerOptions,
  startMongodb,
} from '../../support/servers/mongodb.ts'
import { until } from '../../support/until.ts'

/** Long enough for a busy machine. */
export const TIMEOUTS = { commandTimeoutMs: 20_000, connectTimeoutMs: 30_000 }

export const LOCKS = 'holdfast_locks'

/** Starts a deployment for the tests of a file or suite. */
export function sharedServer(options?: ServerOptions): {
  readonly running: RunningMongodb
  /** The URL of a new database. */
  newUrl(): string
} {
  let running: RunningMongodb
  beforeAll(async () => {
    running = await startMongodb(options)
  }, 120_000)
  afterAll(() => running[Symbol.asyncDispose]())
  return {
    get running() {
      return running
    },
    newUrl: () => running.url.replace('/app', `/app${randomBytes(4).toString('hex')}`),
  }
}

export function newClient(url: string, options?: MongoClientOptions): MongoClient {
  const client = new MongoClient(url, options)
  onTestFinished(() => client.close())
  return client
}

/**
 * Makes a client emit the command and checkout events of Holdfast's copy of it, which the
 * application cannot see otherwise. Call it before Holdfast connects.
 */
export function relayEventsOfCopy<T extends MongoClient>(client: T): T {
  const driver = Object.getPrototypeOf(client) as MongoClient
  const connect = Reflect.get(driver, 'connect')
  driver.connect = function (this: MongoClient) {
    const isCopy = this !== client && this.options.hosts[0] === client.options.hosts[0]
    if (isCopy && !this.options.monitorCommands) {
      Object.assign(this.options, { monitorCommands: true })
      for (const name of [
        'commandStarted',
        'connectionCheckedOut',
        'connectionCheckedIn',
      ] as const) {
        this.on(name, (event: unknown) => client.emit(name, event as never))
      }
    }
    return connect.call(this)
  }
  onTestFinished(() => {
    driver.connect = connect
  })
  return client
}

export async function open(
  to: Parameters<typeof connectMongodb>[0],
  options?: ConnectOptions,
): Promise<Holdfast> {
  const holdfast = await connect(to as string, { ...TIMEOUTS, ...options })
  onTestFinished(() => holdfast.close())
  return holdfast
}

export async function openEngine(
  to: Parameters<typeof connectMongodb>[0],
  options?: MongodbOptions,
): Promise<Engine> {
  const engine = await connectMongodb(to, { ...TIMEOUTS, ...options })
  onTestFinished(() => engine.close())
  return engine
}

/** An engine with a short timeout, which a busy machine can exceed while it connects. */
export function openImpatient(to: Parameters<typeof connectMongodb>[0]): Promise<Engine> {
  const attempt = () => openEngine(to, { commandTimeoutMs: 300 })
  return until(attempt, { what: 'a connection', timeoutMs: 30_000 })
}

/** The engine's own findings, by code. */
export async function findings(engine: Engine, ttlMs = 60_000): Promise<Record<string, string>> {
  const found = (await engine.diagnose?.({ ttlMs, requestTimeoutMs: 5000, quick: false })) ?? []
  return Object.fromEntries(found.map((one) => [one.code, `${one.severity}: ${one.advice}`]))
}

/** Collects the process warnings of a test instead of printing them. */
export function captureWarnings(): string[] {
  const warnings: string[] = []
  const spy = vi.spyOn(process, 'emitWarning').mockImplementation((text) => {
    warnings.push(String(text))
  })
  onTestFinished(() => spy.mockRestore())
  return warnings
}

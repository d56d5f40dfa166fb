import { connect, type Holdfast } from 'holdfast'
import { transformSync } from 'rolldown/utils'
import { afterAll, afterEach, beforeAll, beforeEach, expect } from 'vitest'
import { saveCopy, sourceOf } from '../../examples/source.ts'
import { Program } from '../../support/processes/program.ts'
import { type RunningServer, startServer } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { Backend } from './backend.ts'
import { Client } from './client.ts'

/** The file of each recipe, and the prefix of its lock's name. */
const RECIPES = {
  sdk: { file: 'ai-sdk-chat.ts', prefix: 'chat' },
  hono: { file: 'hono-chat.ts', prefix: 'chat' },
  express: { file: 'express-download.ts', prefix: 'export' },
  web: { file: 'web-stream-download.ts', prefix: 'export' },
} as const

export interface Stack {
  readonly kind: keyof typeof RECIPES
  /** The package of the AI SDK or of Express. */
  readonly framework?: string
}

/** How one request differs from the recipe's normal use. */
export interface Query {
  readonly id?: string
  readonly method?: string
  readonly stalled?: boolean
  readonly slowLogin?: boolean
  /** Multiplies the recipe's `maxHoldMs`. */
  readonly holdScale?: number
  /** Multiplies the recipe's `timeoutMs`. */
  readonly waitScale?: number
  /** Multiplies the timeout of the Express response. */
  readonly idleScale?: number
  readonly ttlMs?: number
  readonly abortOnRelease?: boolean
  /** The name of a semaphore with two permits, to acquire together with the mutex. */
  readonly semaphore?: string
  /** Whether the model continues after an abort. */
  readonly ignoresSignal?: boolean
  /** Whether the AI SDK's model ends its reply by calling a tool. */
  readonly callsTool?: boolean
  /** Whether `rows` returns a Node.js stream. */
  readonly readable?: boolean
  /** Whether the server neither reads nor cancels the body, as Next.js after a disconnect. */
  readonly discarded?: boolean
  /** A lock to hold around the `Response`, instead of the recipe's. */
  readonly control?: string
}

export interface Replica {
  readonly program: Program
  send(message: string, query?: Query): Client
}

/** Two processes that serve a recipe. Each test of the suite gets a new chat or user. */
export class Deployment {
  readonly backend = new Backend()
  readonly #stack: Stack
  /** The running replicas, and the number of lines that each had printed before this test. */
  readonly #offsets = new Map<Program, number>()
  #redis!: RunningServer
  #files!: { script: string; file: string; backendUrl: string }
  holdfast!: Holdfast
  first!: Replica
  second!: Replica

  /** Adds its hooks to the current suite. */
  constructor(stack: Stack) {
    this.#stack = stack
    beforeAll(() => this.#start())
    beforeEach(() => {
      this.backend.reset()
      for (const program of this.#offsets.keys()) this.#offsets.set(program, program.lines.length)
    })
    afterEach(async () => {
      // No case may leave a lock held, or crash a replica.
      await this.released()
      for (const { program } of [this.first, this.second]) {
        expect(program.child.exitCode, program.lines.join('\n')).toBeNull()
      }
    })
    afterAll(() => this.#stop())
  }

  async #start(): Promise<void> {
    const { kind, framework } = this.#stack
    const code = sourceOf(`examples/streams/${RECIPES[kind].file}`)
      .replace("from 'ai'", `from '${framework}'`)
      .replace('streamText({', 'streamText({ tools: chat.tools,')
    this.#files = {
      file: saveCopy(transformSync('recipe.ts', code).code, {}, 'recipe.mjs'),
      script: saveCopy(sourceOf('test/ecosystem/streams/replica.mjs'), {}, 'replica.mjs'),
      backendUrl: await this.backend.listen(),
    }
    this.#redis = await startServer()
    this.holdfast = await connect(this.#redis.url)
    ;[this.first, this.second] = await Promise.all([this.startReplica(), this.startReplica()])
  }

  async #stop(): Promise<void> {
    await Promise.all([...this.#offsets.keys()].map((program) => program.end('SIGKILL')))
    this.backend[Symbol.dispose]()
    await this.holdfast.close()
    await this.#redis.stop()
  }

  async startReplica(settings: { finishMs?: number; engineUrl?: string } = {}): Promise<Replica> {
    const { kind } = this.#stack
    const setting = { ...this.#stack, ...this.#files, engineUrl: this.#redis.url, ...settings }
    const program = new Program(setting.script, [JSON.stringify(setting)])
    this.#offsets.set(program, 0)
    const [, port] = await program.waitForLine(/^event: listening on (\d+)$/, 120_000)
    const method = RECIPES[kind].prefix === 'chat' ? 'POST' : 'GET'
    const send = (message: string, query: Query = {}): Client => {
      const encoded = encodeURIComponent(JSON.stringify({ id: this.backend.id, message, ...query }))
      const url = `http://127.0.0.1:${port}/?query=${encoded}`
      return new Client(url, query.method ?? method, query.stalled ?? false)
    }
    return { program, send }
  }

  /** The name of this test's lock. */
  get lock(): string {
    return `${RECIPES[this.#stack.kind].prefix}:${this.backend.id}`
  }

  #lines(): string[] {
    return [...this.#offsets].flatMap(([{ lines }, offset]) => lines.slice(offset))
  }

  /** What the recipe and Holdfast have logged during this test. */
  log(): string {
    return this.#lines()
      .filter((line) => !line.startsWith('event: '))
      .join('\n')
  }

  async logs(text: string): Promise<void> {
    await expect.poll(() => this.log(), { timeout: 30_000, interval: 10 }).toContain(text)
  }

  /** Waits for an event that replica.mjs prints. */
  async event(text: string): Promise<void> {
    const line = `event: ${this.backend.id} ${text}`
    await until(() => this.#lines().includes(line), { what: `the event "${text}"` })
  }

  async isHeld(): Promise<boolean> {
    return ((await this.holdfast.inspect(this.lock))?.holders.length ?? 0) > 0
  }

  /** Fails long before the recipes' own limits would release the lock. */
  async released(): Promise<void> {
    await until(async () => !(await this.isHeld()), { what: 'the lock to be released' })
  }

  async queued(count: number): Promise<void> {
    const waiters = async () => (await this.holdfast.inspect(this.lock))?.waiters.length ?? 0
    await until(async () => (await waiters()) === count, { what: `${count} waiters` })
  }
}

import { optionNames, warnUnknownOptions } from '../../../core/options/option-names.ts'
import { checkInteger, checkObject } from '../../../core/options/options.ts'
import { nextTick } from '../../../system/timers.ts'
import { warn } from '../../../system/warnings.ts'
import { RedisFailure, type RedisPort, type Reply, type Routing } from '../clients/base/port.ts'

/** How many replicas must have a grant before it is reported. */
export interface ReplicaOptions {
  /** Replicas that must confirm: 1 to 100. */
  readonly min: number
  /**
   * How long they may take: 1 to `commandTimeoutMs` - 1, 200 by default. It is also how long a
   * write may stand behind another one whose replicas do not answer.
   */
  readonly timeoutMs?: number | undefined
}

/** The same with every gap filled. */
export interface ReplicaSettings {
  readonly min: number
  readonly timeoutMs: number
}

const NAMES = optionNames<ReplicaOptions>('replicas', { min: true, timeoutMs: true })

const MOST_REPLICAS = 100
const DEFAULT_TIMEOUT_MS = 200

export function replicaSettings(
  options: ReplicaOptions,
  commandTimeoutMs: number,
): ReplicaSettings {
  checkObject('replicas', options)
  warnUnknownOptions(options, NAMES, warn)
  const { min, timeoutMs = Math.min(DEFAULT_TIMEOUT_MS, commandTimeoutMs - 1) } = options
  checkInteger('replicas.min', min, 1, MOST_REPLICAS)
  // A call that waits for its turn must still be sent before its own time is over.
  checkInteger('replicas.timeoutMs', timeoutMs, 1, commandTimeoutMs - 1)
  return { min, timeoutMs }
}

/** An answer, and how many replicas have what it tells of. */
export interface Confirmed {
  readonly reply: Reply
  /** `Infinity` where nobody asked. */
  readonly replicas: number
}

interface Write {
  readonly port: RedisPort
  readonly name: string
  readonly args: readonly (string | number)[]
  readonly options: Routing
  /** Whether this answer is one that replicas must have. */
  readonly matters: (reply: Reply) => boolean
  readonly resolve: (answer: Confirmed) => void
  readonly reject: (error: unknown) => void
}

/**
 * Sends writes together with the WAIT that asks the replicas for them. WAIT speaks of the writes of
 * its own connection and holds up whatever follows on it, so these calls have connections of their
 * own, and no call is sent into a WAIT: what comes meanwhile goes together, under one WAIT for all.
 */
export class ReplicaWrites {
  readonly settings: ReplicaSettings
  readonly #port: RedisPort

  constructor(port: RedisPort, settings: ReplicaSettings) {
    this.#port = port
    this.settings = settings
  }

  /** Rejects with what the port rejects with, also when only the WAIT failed. */
  async send(
    name: string,
    args: readonly (string | number)[],
    options: Routing,
    matters: (reply: Reply) => boolean,
  ): Promise<Confirmed> {
    const server = await this.#serverFor(options)
    const port = this.#port
    const queue = queueTo(server, port, this.settings)
    // A write that a node of a Cluster passed on would be none of the connection that waits.
    const pinned = { ...options, server, pinned: true }
    return await queue.send({ port, name, args, matters, options: pinned })
  }

  /** See `RedisPort.onBreak`: its answers come over connections of its own. */
  onBreak(listener: (server: string) => void): void {
    this.#port.onBreak(listener)
  }

  async close(): Promise<void> {
    await this.#port.close()
  }

  async #serverFor({ key = '', timeoutMs }: Routing): Promise<string> {
    const known = this.#port.serverOf(key)
    if (known !== '' || this.#port.topology !== 'cluster') return known
    await this.#port.servers({ timeoutMs })
    const found = this.#port.serverOf(key)
    // Without its server the WAIT would go to any, and speak of nothing.
    if (found !== '') return found
    const problem = 'no node of the Cluster serves the slot of the key'
    throw new RedisFailure('unavailable', false, problem)
  }
}

/** By the connections, which several ports may share, and by the server. */
const queues = new WeakMap<object, Map<string, ServerQueue>>()

function queueTo(server: string, port: RedisPort, settings: ReplicaSettings): ServerQueue {
  const connections = port.connections ?? port
  const known = queues.get(connections) ?? new Map<string, ServerQueue>()
  const queue = known.get(server) ?? new ServerQueue(settings, server)
  queues.set(connections, known.set(server, queue))
  return queue
}

/** The writes that go to one server over the same connection. */
class ServerQueue {
  readonly #settings: ReplicaSettings
  readonly #server: string
  #queue: Write[] = []
  #busy = false

  constructor(settings: ReplicaSettings, server: string) {
    this.#settings = settings
    this.#server = server
  }

  send(call: Omit<Write, 'resolve' | 'reject'>): Promise<Confirmed> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ ...call, resolve, reject })
      if (this.#busy) return
      this.#busy = true
      // Calls of one turn of the event loop travel together.
      nextTick(() => void this.#drain())
    })
  }

  async #drain(): Promise<void> {
    while (this.#queue.length > 0) {
      const calls = this.#queue
      this.#queue = []
      await this.#together(calls)
    }
    this.#busy = false
  }

  async #together(calls: readonly Write[]): Promise<void> {
    const { min, timeoutMs } = this.#settings
    const longestMs = Math.max(...calls.map(({ options }) => options.timeoutMs))
    const answers = calls.map(({ port, name, args, options }) => port.command(name, args, options))
    const waiting = { timeoutMs: timeoutMs + longestMs, server: this.#server, pinned: true }
    const { port } = calls[0] as Write
    const count = port.command('wait', [min, timeoutMs], waiting).then(Number)
    // Every call hears of a failure; without a call whose answer matters nobody would.
    count.catch(() => {})
    await Promise.all(calls.map((call, at) => settle(call, answers[at], count)))
    // The connection is free again only now.
    await count.catch(() => {})
  }
}

async function settle(
  { matters, resolve, reject }: Write,
  answer: Promise<Reply> | undefined,
  count: Promise<number>,
): Promise<void> {
  try {
    const reply = (await answer) ?? null
    const replicas = matters(reply) ? await count.catch(afterwards) : Number.POSITIVE_INFINITY
    resolve({ reply, replicas })
  } catch (error) {
    reject(error)
  }
}

/** The write itself was answered, whatever became of the WAIT behind it. */
function afterwards(error: unknown): never {
  if (!(error instanceof RedisFailure)) throw error
  throw new RedisFailure(error.kind, true, error.message, error.cause)
}

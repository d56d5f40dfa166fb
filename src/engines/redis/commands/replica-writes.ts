import { atEndOfTick } from '../../../system/tick.ts'
import {
  RedisFailure,
  type Reply,
  type Routing,
  type Transport,
} from '../clients/base/transport.ts'
import type { ReplicaSettings } from '../options/replicas.ts'

/** A reply, and how many replicas confirmed the write. */
export interface ConfirmedReply {
  readonly reply: Reply
  /** `Infinity` if the reply needed no confirmation. */
  readonly replicas: number
}

interface Write {
  readonly transport: Transport
  readonly name: string
  readonly args: readonly (string | number)[]
  readonly options: Routing
  readonly needsReplicas: (reply: Reply) => boolean
  readonly resolve: (result: ConfirmedReply) => void
  readonly reject: (error: unknown) => void
}

/**
 * Pipelines writes with a WAIT. WAIT covers only its own connection's writes and blocks that
 * connection, so these writes use dedicated connections. Writes that arrive during a WAIT are sent
 * afterwards as one batch with a single WAIT.
 */
export class ReplicaWrites {
  readonly settings: ReplicaSettings
  readonly transport: Transport

  constructor(transport: Transport, settings: ReplicaSettings) {
    this.transport = transport
    this.settings = settings
  }

  /** Rejects with the transport's error, even if only the WAIT failed. */
  async send(
    name: string,
    args: readonly (string | number)[],
    options: Routing,
    needsReplicas: (reply: Reply) => boolean,
  ): Promise<ConfirmedReply> {
    const server = await this.#serverFor(options)
    const transport = this.transport
    const queue = queueFor(server, transport, this.settings)
    // Do not follow Cluster redirections: the WAIT would not cover a write on another connection.
    const pinned = { ...options, server, pinned: true }
    return await queue.send({ transport, name, args, needsReplicas, options: pinned })
  }

  async close(): Promise<void> {
    await this.transport.close()
  }

  async #serverFor({ key = '', timeoutMs }: Routing): Promise<string> {
    const known = this.transport.serverOf(key)
    if (known !== '' || this.transport.topology !== 'cluster') return known
    await this.transport.servers({ timeoutMs })
    const found = this.transport.serverOf(key)
    // A WAIT sent to an arbitrary node would confirm nothing.
    if (found !== '') return found
    const problem = "no Cluster node serves the key's slot"
    throw new RedisFailure('unavailable', false, problem)
  }
}

/** Keyed by the connections, which ports may share, and then by server. */
const queues = new WeakMap<object, Map<string, ServerQueue>>()

function queueFor(server: string, transport: Transport, settings: ReplicaSettings): ServerQueue {
  const connections = transport.connections ?? transport
  const byServer = queues.get(connections) ?? new Map<string, ServerQueue>()
  const queue = byServer.get(server) ?? new ServerQueue(settings, server)
  queues.set(connections, byServer.set(server, queue))
  return queue
}

/** Batches the writes on one connection. */
class ServerQueue {
  readonly #settings: ReplicaSettings
  readonly #server: string
  #queue: Write[] = []
  #busy = false

  constructor(settings: ReplicaSettings, server: string) {
    this.#settings = settings
    this.#server = server
  }

  send(write: Omit<Write, 'resolve' | 'reject'>): Promise<ConfirmedReply> {
    return new Promise((resolve, reject) => {
      this.#queue.push({ ...write, resolve, reject })
      if (this.#busy) return
      this.#busy = true
      // Batch the writes of this tick.
      atEndOfTick(() => void this.#drain())
    })
  }

  async #drain(): Promise<void> {
    while (this.#queue.length > 0) {
      const writes = this.#queue
      this.#queue = []
      await this.#sendBatch(writes)
    }
    this.#busy = false
  }

  async #sendBatch(writes: readonly Write[]): Promise<void> {
    const { min, timeoutMs } = this.#settings
    const maxTimeoutMs = Math.max(...writes.map(({ options }) => options.timeoutMs))
    const replies = writes.map(({ transport, name, args, options }) =>
      transport.command(name, args, options),
    )
    const routing = { timeoutMs: timeoutMs + maxTimeoutMs, server: this.#server, pinned: true }
    const { transport } = writes[0] as Write
    const count = transport.command('wait', [min, timeoutMs], routing).then(Number)
    // Avoid an unhandled rejection if no write needs the count.
    count.catch(() => {})
    await Promise.all(writes.map((write, index) => settle(write, replies[index], count)))
    // The connection is blocked until WAIT returns.
    await count.catch(() => {})
  }
}

async function settle(
  { needsReplicas, resolve, reject }: Write,
  pendingReply: Promise<Reply> | undefined,
  count: Promise<number>,
): Promise<void> {
  try {
    const reply = (await pendingReply) ?? null
    const replicas = needsReplicas(reply)
      ? await count.catch(rethrowAsExecuted)
      : Number.POSITIVE_INFINITY
    resolve({ reply, replicas })
  } catch (error) {
    reject(error)
  }
}

/** The write succeeded, so report `mayHaveRun` however the WAIT failed. */
function rethrowAsExecuted(error: unknown): never {
  if (!(error instanceof RedisFailure)) throw error
  throw new RedisFailure(error.kind, true, error.message, error.cause)
}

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
 * The unsent writes, by connections, which engines may share, and then by server. A server has an
 * entry while its writes are being sent.
 */
const queues = new WeakMap<object, Map<string, Write[]>>()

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
    // These connections have their own slot map, which can name another node than the caller's.
    args = options.argsFor?.(server, false) ?? args
    const transport = this.transport
    const connections = transport.connections ?? transport
    const byServer = queues.get(connections) ?? new Map<string, Write[]>()
    queues.set(connections, byServer)
    // Do not follow Cluster redirections: the WAIT would not cover a write on another connection.
    const pinned = { ...options, server, pinned: true }
    return await new Promise((resolve, reject) => {
      const write = { transport, name, args, needsReplicas, options: pinned, resolve, reject }
      if (byServer.get(server)?.push(write)) return
      byServer.set(server, [write])
      // Batch the writes of this tick.
      atEndOfTick(() => void this.#drain(byServer, server))
    })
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

  async #drain(byServer: Map<string, Write[]>, server: string): Promise<void> {
    const queue = byServer.get(server) ?? []
    while (queue.length > 0) await this.#sendBatch(queue.splice(0), server)
    byServer.delete(server)
  }

  async #sendBatch(writes: readonly Write[], server: string): Promise<void> {
    const { min, timeoutMs } = this.settings
    const maxTimeoutMs = Math.max(...writes.map(({ options }) => options.timeoutMs))
    const replies = writes.map(({ transport, name, args, options }) =>
      transport.command(name, args, options),
    )
    const routing = { timeoutMs: timeoutMs + maxTimeoutMs, server, pinned: true }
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
  const { kind, message, cause, details } = error
  throw new RedisFailure(kind, true, message, cause, { reason: details.reason })
}

import type {
  Claim,
  Engine,
  Guarantees,
  InspectOptions,
  ListQuery,
  NodeList,
  QueueEntry,
  Recovery,
  ReleaseOptions,
  StatusListener,
} from '../../core/contract/engine.ts'
import { EngineError } from '../../core/contract/errors.ts'
import type { Expectations } from '../../core/contract/finding.ts'
import { type RedisClient, redis } from '../../engines/redis/index.ts'

/** The event API of ioredis and node-redis. GLIDE has none. */
interface Emitter {
  on?(event: 'end' | 'ready', listener: () => void): unknown
  /** ioredis only. */
  readonly status?: unknown
}

/** Mimics the error that ioredis throws after the client has been closed. */
export class ClientEndedError extends Error {
  override readonly name = 'Error'

  constructor() {
    super('Connection is closed.')
  }
}

/**
 * A Redis engine that follows the lifecycle of the user's client. It disconnects when the client
 * ends, so that the process can exit, and rejects calls until the client reconnects. Only the
 * releases that clean up after earlier calls are still sent.
 */
export class ClientEngine implements Engine {
  readonly name: string
  readonly guarantees: Guarantees
  readonly #client: RedisClient
  readonly #onEnd: () => Promise<void>
  /** Their callers may have moved on, because a quorum waits only for a majority. */
  readonly #releases = new Set<Promise<boolean>>()
  #inner: Engine | undefined
  #ended: boolean
  /** The engine of the ended client, until the cleanup is done. */
  #draining: Engine | undefined
  #closed: Promise<void> | undefined

  /** The connections stay open until `onEnd` resolves. It must not reject. */
  constructor(client: RedisClient, onEnd: () => Promise<void>) {
    this.#client = client
    this.#onEnd = onEnd
    // Validates the client. The engine does not connect until its first call.
    this.#inner = redis(client, { prefix: '' })
    this.name = this.#inner.name
    this.guarantees = this.#inner.guarantees
    const emitter = client as Emitter
    this.#ended = emitter.status === 'end'
    emitter.on?.('end', () => void this.end())
    emitter.on?.('ready', () => {
      this.#ended = false
    })
  }

  /** Disconnects without releasing: held locks expire with their TTL. */
  async end(): Promise<void> {
    const engine = this.#inner
    this.#ended = true
    this.#inner = undefined
    if (engine !== undefined) this.#closed = this.#drain(engine)
    await this.#closed
  }

  async #drain(engine: Engine): Promise<void> {
    this.#draining = engine
    await this.#onEnd()
    if (this.#draining === engine) this.#draining = undefined
    await engine.close()
  }

  /** Waits for the releases that are in flight. */
  async whenReleased(): Promise<void> {
    await Promise.allSettled(this.#releases)
  }

  async acquire(claim: Claim): ReturnType<Engine['acquire']> {
    return await this.#engine('acquire', claim.name).acquire(claim)
  }

  async wait(entry: QueueEntry, signal: AbortSignal): ReturnType<Engine['wait']> {
    return await this.#engine('wait', entry.name).wait(entry, signal)
  }

  async renew(
    entries: readonly QueueEntry[],
    onStatus?: StatusListener,
  ): ReturnType<Engine['renew']> {
    return await this.#engine('renew').renew(entries, onStatus)
  }

  async release(entry: QueueEntry, options?: ReleaseOptions): Promise<boolean> {
    const draining = this.#ended ? this.#draining : undefined
    const release = (draining ?? this.#engine('release', entry.name)).release(entry, options)
    this.#releases.add(release)
    return await release.finally(() => this.#releases.delete(release))
  }

  async inspect(name: string, options?: InspectOptions): ReturnType<Engine['inspect']> {
    return await this.#engine('inspect', name).inspect(name, options)
  }

  async list(query: ListQuery): ReturnType<Engine['list']> {
    return await this.#engine('list').list(query)
  }

  currentTicket(): number | undefined {
    return this.#inner?.currentTicket?.()
  }

  shardOf(name: string): string {
    return this.#inner?.shardOf?.(name) ?? ''
  }

  fenceMicros(): number | undefined {
    return this.#ended ? undefined : this.#inner?.fenceMicros?.()
  }

  async origin(): Promise<string | undefined> {
    return await this.#engine('origin').origin?.()
  }

  async enlist(entry: NodeList): ReturnType<NonNullable<Engine['enlist']>> {
    const engine = this.#engine('enlist') as Required<Engine>
    return await engine.enlist(entry)
  }

  async recovery(): Promise<Recovery | null> {
    return (await this.#engine('recovery').recovery?.()) ?? null
  }

  async endRecovery(): Promise<boolean> {
    return (await this.#engine('endRecovery').endRecovery?.()) ?? false
  }

  async diagnose(expected: Expectations): ReturnType<NonNullable<Engine['diagnose']>> {
    return (await this.#engine('diagnose').diagnose?.(expected)) ?? []
  }

  async close(): Promise<void> {
    await this.end()
  }

  #engine(operation: string, lock?: string): Engine {
    if (!this.#ended) {
      this.#inner ??= redis(this.#client, { prefix: '' })
      return this.#inner
    }
    const cause = new ClientEndedError()
    throw new EngineError({
      engine: this.name,
      operation,
      outcome: 'none',
      transient: false,
      problem: 'the supplied client was closed',
      lock,
      cause,
    })
  }
}

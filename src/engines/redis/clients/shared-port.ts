import {
  type PortOptions,
  RedisFailure,
  type RedisPort,
  type Reply,
  type Routing,
  type SubscriptionListener,
} from './base/port.ts'
import { portFor, type RedisClient } from './detect.ts'
import { selectedDatabase } from './libraries/ioredis.ts'

/** Connections that are in use, by the client that they were made after. */
const inUse = new WeakMap<RedisClient, Connections[]>()

/** The connections of one client with one set of options, and the ports that use them. */
class Connections {
  readonly port: RedisPort
  readonly users = new Set<SharedPort>()
  readonly like: readonly unknown[]
  closed = false
  #hearsEnds = false

  constructor(port: RedisPort, like: readonly unknown[]) {
    this.port = port
    this.like = like
    port.onBreak((server) => {
      for (const user of this.users) user.broke(server)
    })
    port.onMove(() => {
      for (const user of this.users) user.moved()
    })
  }

  /** Only where somebody wants to know are servers asked. */
  hearEnds(): void {
    if (this.#hearsEnds) return
    this.#hearsEnds = true
    this.port.onEnd((server, info) => {
      for (const user of this.users) user.ended(server, info)
    })
  }
}

/**
 * A port to the server of the user's client that shares its connections with every other one of the
 * same client and options: a module that is loaded anew, or a Holdfast for each request, would else
 * fill the server with connections. They are made for the first port that is used, and end with the
 * last of those; a port that was only made keeps no process alive.
 */
export class SharedPort implements RedisPort {
  readonly client: string
  readonly topology: RedisPort['topology']
  readonly keyPrefix: string
  readonly #of: RedisClient
  readonly #options: PortOptions
  readonly #apart: readonly unknown[]
  #connections: Connections
  #isUser = false
  #closed = false
  readonly #breakListeners: ((server: string) => void)[] = []
  readonly #endListeners: ((server: string, info: string) => void)[] = []
  readonly #moveListeners: (() => void)[] = []
  readonly #subscriptions = new Set<{ close(): Promise<void> }>()

  /** `apart` is what else keeps ports apart. Throws TypeError for what is no client. */
  constructor(client: RedisClient, options: PortOptions, apart: readonly unknown[]) {
    this.#of = client
    this.#options = options
    this.#apart = apart
    this.#connections = this.#find()
    const { port } = this.#connections
    this.client = port.client
    this.topology = port.topology
    this.keyPrefix = port.keyPrefix
  }

  /** The same for all ports that share connections. */
  get connections(): object {
    this.#use()
    return this.#connections
  }

  serverOf(key: string): string {
    return this.#connections.port.serverOf(key)
  }

  get reconnectsInSilence(): boolean {
    return this.#connections.port.reconnectsInSilence ?? false
  }

  firstSlotOf(server: string): number | undefined {
    return this.#connections.port.firstSlotOf(server)
  }

  async servers(options: { timeoutMs: number }): Promise<readonly string[]> {
    return await this.#use().servers(options)
  }

  channelFor(name: string, key: string): string {
    return this.#connections.port.channelFor(name, key)
  }

  command(name: string, args: readonly (string | number)[], options: Routing): Promise<Reply> {
    if (this.#closed) return Promise.reject(closedFailure())
    return this.#use().command(name, args, options)
  }

  subscribe(channel: string, listener: SubscriptionListener): { close(): Promise<void> } {
    if (this.#closed) return { close: async () => undefined }
    const made = this.#use().subscribe(channel, listener)
    this.#subscriptions.add(made)
    return {
      close: async () => {
        this.#subscriptions.delete(made)
        await made.close()
      },
    }
  }

  onBreak(listener: (server: string) => void): void {
    this.#breakListeners.push(listener)
  }

  onEnd(listener: (server: string, info: string) => void): void {
    this.#endListeners.push(listener)
    this.#connections.hearEnds()
  }

  onMove(listener: () => void): void {
    this.#moveListeners.push(listener)
  }

  /** A connection broke. */
  broke(server: string): void {
    for (const listener of this.#breakListeners) listener(server)
  }

  /** A server is a replica now. */
  ended(server: string, info: string): void {
    for (const listener of this.#endListeners) listener(server, info)
  }

  /** Servers may have changed what they serve. */
  moved(): void {
    for (const listener of this.#moveListeners) listener()
  }

  async close(): Promise<void> {
    this.#closed = true
    await Promise.all([...this.#subscriptions].map((each) => each.close()))
    const left = this.#connections
    if (!left.users.delete(this) || left.users.size > 0) return
    left.closed = true
    inUse.set(this.#of, inUse.get(this.#of)?.filter((each) => each !== left) ?? [])
    await left.port.close()
  }

  #use(): RedisPort {
    if (!this.#isUser && !this.#closed) {
      this.#isUser = true
      // Those that were there when this port was made may have ended since, or others begun.
      this.#connections = this.#find(this.#connections)
      const { users } = this.#connections
      if (users.size === 0) {
        inUse.set(this.#of, [...(inUse.get(this.#of) ?? []), this.#connections])
      }
      users.add(this)
      if (this.#endListeners.length > 0) this.#connections.hearEnds()
    }
    return this.#connections.port
  }

  #find(own?: Connections): Connections {
    const wanted = this.#like()
    const isLike = ({ like, closed }: Connections): boolean =>
      !closed && like.length === wanted.length && like.every((each, at) => each === wanted[at])
    const found = inUse.get(this.#of)?.find(isLike)
    if (found !== undefined) return found
    if (own !== undefined && isLike(own)) return own
    return new Connections(portFor(this.#of, this.#options), wanted)
  }

  /**
   * What must be the same for connections to be shared. The program may select another database
   * between this port's making and its first use.
   */
  #like(): readonly unknown[] {
    const { clock, connectTimeoutMs, access = {} } = this.#options
    const { username, password, database, address } = access
    const selected = selectedDatabase(this.#of)
    return [
      clock,
      connectTimeoutMs,
      username,
      password,
      database,
      address,
      selected,
      ...this.#apart,
    ]
  }
}

function closedFailure(): RedisFailure {
  return new RedisFailure('connection', false, 'the connection was closed by close()')
}

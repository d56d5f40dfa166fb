import type { Warning } from '../../../../core/warnings/log.ts'
import type { Address } from '../base/transport.ts'
import type { ConnectionListener } from '../protocol/connection.ts'
import { NotSent } from '../protocol/failure.ts'

export const UNCHECKED_SENTINELS: Warning = {
  code: 'sentinel-client',
  severity: 'danger',
  seen: 'This node-redis client does not expose its Sentinels, so Holdfast cannot compare them.',
  endangers: 'If it follows a Sentinel that missed a failover, a lock can have two holders.',
  advice: 'Upgrade to node-redis 6.0.0 or later, or connect with a redis+sentinel:// URL.',
}

interface TopologyChange {
  readonly type: string
}

/** A node-redis Sentinel client. `Client` is the type of its per-server clients. */
export interface SentinelClient<Client> {
  readonly isOpen: boolean
  readonly _keyPrefix?: string
  connect(): Promise<unknown>
  destroy(): unknown
  /** Since version 6. */
  duplicate?(overrides: object): SentinelClient<Client>
  getMasterNode(): Address | undefined
  getSentinelNode(): Address | undefined
  on(event: string, listener: (change: TopologyChange) => void): unknown
  off(event: string, listener: (change: TopologyChange) => void): unknown
  /** Calls `use` with the internal client for the primary. */
  _execute<T>(isReadonly: boolean, use: (client: Client) => Promise<T>): Promise<T>
}

/**
 * Reads the client's private options, or returns `undefined` if it cannot, as in version 5.
 * `duplicate` passes them to the constructor of its receiver's prototype, so it is called on a
 * stand-in whose constructor records them. The client is not modified.
 */
export function readSentinelOptions(client: SentinelClient<unknown>): unknown {
  class Recorder {
    readonly options: unknown

    constructor(options: unknown) {
      this.options = options
    }
  }
  const prototype = Object.create(client, { constructor: { value: Recorder } }) as object
  try {
    const copy: unknown = client.duplicate?.call(Object.create(prototype), {})
    return copy instanceof Recorder ? copy.options : undefined
  } catch {
    // Another version may implement `duplicate` differently.
    return undefined
  }
}

/** Provides an open Sentinel client: the user's if it is open, otherwise a duplicate. */
export class SentinelClientProvider<Client> {
  readonly #userClient: SentinelClient<Client>
  #duplicate: { client: SentinelClient<Client>; connected: Promise<unknown> } | undefined
  #closed = false

  constructor(userClient: SentinelClient<Client>) {
    this.#userClient = userClient
  }

  get current(): SentinelClient<Client> | undefined {
    return this.#userClient.isOpen ? this.#userClient : this.#duplicate?.client
  }

  async open(): Promise<SentinelClient<Client>> {
    if (this.#userClient.isOpen || this.#closed) return this.#userClient
    if (!this.#duplicate) {
      if (!this.#userClient.duplicate) {
        throw new NotSent(
          'a node-redis 5 Sentinel client cannot be duplicated: connect it ' +
            'before Holdfast first uses it, and keep it open',
        )
      }
      const client = this.#userClient.duplicate({ commandOptions: undefined })
      client.on('error', () => {})
      this.#duplicate = { client, connected: client.connect() }
    }
    const { client, connected } = this.#duplicate
    try {
      await connected
    } catch (error) {
      this.#destroyDuplicate()
      throw error
    }
    return client
  }

  close(): void {
    this.#closed = true
    this.#destroyDuplicate()
  }

  #destroyDuplicate(): void {
    const duplicate = this.#duplicate
    this.#duplicate = undefined
    if (duplicate) ignoreErrors(() => duplicate.client.destroy())
  }
}

/**
 * Reports the connection as lost as soon as the primary changes. Waiting for the old server to fail
 * is unsafe, because it may continue as a second primary. Returns a function that stops watching.
 */
export function watchPrimary(
  client: SentinelClient<unknown>,
  listener: ConnectionListener,
): () => void {
  const onChange = ({ type }: TopologyChange): void => {
    if (type === 'MASTER_CHANGE')
      listener.onLost(new Error('the Sentinels now report a different primary'))
  }
  client.on('topology-change', onChange)
  return () => void client.off('topology-change', onChange)
}

function ignoreErrors(action: () => unknown): void {
  try {
    const result = action()
    if (result instanceof Promise) result.catch(() => {})
  } catch {
    // node-redis 5 throws if the client is already closed.
  }
}

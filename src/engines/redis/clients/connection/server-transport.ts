import type { PortOptions, RedisPort, Reply, Routing, SubscriptionListener } from '../base/port.ts'
import type { Dial } from '../protocol/connection.ts'
import { Anchor } from './anchor.ts'
import { withPrefix } from './prefix.ts'
import { ServerConnections } from './server-connections.ts'

/** How to connect to the server, derived from a URL or the user's client. */
export interface ServerProfile {
  readonly client: string
  readonly topology: 'single' | 'sentinel'
  readonly keyPrefix: string
  readonly dialCommands: Dial
  readonly dialSubscriptions: Dial
  readonly reconnectsInSilence?: boolean
  /** Releases resources that the connections share, such as a Sentinel monitor. */
  close?(): void
}

/** The transport for a standalone server or a Sentinel-managed primary. */
export class ServerTransport implements RedisPort {
  readonly client: string
  readonly topology: RedisPort['topology']
  readonly keyPrefix: string
  readonly reconnectsInSilence: boolean
  readonly #profile: ServerProfile
  readonly #server: ServerConnections
  readonly #breakListeners: ((server: string) => void)[] = []
  readonly #endListeners: ((server: string, info: string) => void)[] = []
  readonly #anchor = new Anchor()

  constructor(profile: ServerProfile, options: PortOptions) {
    this.#profile = profile
    this.client = profile.client
    this.topology = profile.topology
    this.reconnectsInSilence = profile.reconnectsInSilence ?? false
    this.keyPrefix = profile.keyPrefix
    const { dialCommands, dialSubscriptions } = profile
    const route = { dialCommands, dialSubscriptions, publish: 'publish', name: '' } as const
    const endListeners = this.#endListeners
    this.#server = new ServerConnections(
      options,
      { ...route, channelFor: (channel) => channel },
      {
        onLost: () => {
          for (const listener of this.#breakListeners) listener('')
        },
        get ended() {
          if (endListeners.length === 0) return undefined
          return (info: string) => {
            for (const listener of endListeners) listener('', info)
          }
        },
      },
    )
  }

  serverOf(): string {
    return ''
  }

  async servers(): Promise<readonly string[]> {
    return ['']
  }

  channelFor(name: string): string {
    return name
  }

  firstSlotOf(): undefined {}

  command(name: string, args: readonly (string | number)[], options: Routing): Promise<Reply> {
    this.#anchor.hold()
    options.answered?.('')
    const prefixed = withPrefix(this.keyPrefix, name, args, options.key)
    return this.#server.commands.run(name, prefixed, options)
  }

  subscribe(channel: string, listener: SubscriptionListener): { close(): Promise<void> } {
    this.#anchor.hold()
    return this.#server.subscriptions.add(channel, listener)
  }

  onBreak(listener: (server: string) => void): void {
    this.#breakListeners.push(listener)
  }

  onEnd(listener: (server: string, info: string) => void): void {
    this.#endListeners.push(listener)
  }

  onMove(): void {}

  async close(): Promise<void> {
    this.#server.close()
    this.#profile.close?.()
    await this.#anchor.letGo()
  }
}

import type { Timer } from '../../../../core/contract/clock.ts'
import { queueMicrotask } from '../../../../system/timers.ts'
import {
  RedisFailure,
  type SubscriptionListener,
  type TransportOptions,
} from '../base/transport.ts'
import { type Connection, type Dial, request } from '../protocol/connection.ts'
import { toFailure } from '../protocol/failure.ts'
import { startIoTimeout } from './io-timeout.ts'
import { Reconnector } from './reconnector.ts'

/** A subscriber sends nothing, so it needs PINGs to detect a half-open connection. */
const HEARTBEAT_MS = 5000

/** The callbacks must not throw. */
export interface SubscriptionHooks {
  /** A subscribe command or a heartbeat failed. */
  onRejected?(failure: RedisFailure): void
  /** An open connection was lost. */
  onLost?(): void
  onSubscribed?(): void
  /** The server asked a waiter to poll, possibly because it does not see this subscriber. */
  onPollHint?(): void
}

interface Channel {
  readonly listeners: Set<SubscriptionListener>
  /** Whether the server has confirmed the subscription on the current connection. */
  isConfirmed: boolean
}

/** The subscription connection to one server. It is open only while there are listeners. */
export class Subscriptions {
  readonly #options: TransportOptions
  readonly #reconnector: Reconnector
  readonly #server: string | undefined
  readonly #hooks: SubscriptionHooks
  readonly #channels = new Map<string, Channel>()
  readonly #replyTimeouts = new Set<Timer>()
  #heartbeatTimer: Timer | undefined
  #sawActivity = false
  #mayUnsubscribe = true
  #closed = false

  /** `server` is passed to listeners with each message. */
  constructor(
    options: TransportOptions,
    dial: Dial,
    server?: string,
    hooks: SubscriptionHooks = {},
  ) {
    this.#options = options
    this.#server = server
    this.#hooks = hooks
    this.#reconnector = new Reconnector(options, dial, {
      onConnect: (connection) => this.#handleConnect(connection),
      onLost: () => this.#handleLoss(),
      onConnectError: () => {},
      onMessage: (channel, text) => this.#handleMessage(channel, text),
    })
  }

  add(name: string, listener: SubscriptionListener): { close(): Promise<void> } {
    if (!this.#closed) this.#add(name, listener)
    return {
      close: async () => this.#remove(name, listener),
    }
  }

  /** Any one confirmed channel, with its connection. */
  get confirmed(): { channel: string; connection: Connection } | undefined {
    const connection = this.#reconnector.live
    if (connection === undefined) return undefined
    for (const [channel, { isConfirmed }] of this.#channels)
      if (isConfirmed) return { channel, connection }
    return undefined
  }

  get uptimeMs(): number {
    return this.#reconnector.uptimeMs
  }

  reconnect(failure: RedisFailure): void {
    const { live } = this.#reconnector
    if (live) this.#reconnector.drop(live, failure)
  }

  get hasListeners(): boolean {
    return this.#channels.size > 0
  }

  close(): void {
    this.#closed = true
    this.#channels.clear()
    this.#stop()
  }

  #add(name: string, listener: SubscriptionListener): void {
    const { live } = this.#reconnector
    const channel = this.#channels.get(name)
    if (channel) {
      channel.listeners.add(listener)
      if (channel.isConfirmed) queueMicrotask(() => this.#notifyReady(name, listener))
      return
    }
    this.#channels.set(name, { listeners: new Set([listener]), isConfirmed: false })
    if (live) this.#subscribe(live, name)
    else this.#reconnector.start()
  }

  #notifyReady(name: string, listener: SubscriptionListener): void {
    const channel = this.#channels.get(name)
    if (channel?.isConfirmed && channel.listeners.has(listener)) listener.ready()
  }

  /**
   * Removing the last channel closes the connection. Other channels are unsubscribed, or they would
   * accumulate in a program that creates a Holdfast instance per request.
   */
  #remove(name: string, listener: SubscriptionListener): void {
    const channel = this.#channels.get(name)
    channel?.listeners.delete(listener)
    if (channel?.listeners.size !== 0) return
    this.#channels.delete(name)
    if (this.#channels.size === 0) return this.#stop()
    if (this.#mayUnsubscribe) this.#unsubscribe(name)
  }

  #unsubscribe(name: string): void {
    // ACL rules written for early 0.1.0 builds deny UNSUBSCRIBE. Stop after the first
    // denial, because the server logs each one.
    this.#reconnector.live?.unsubscribe(name).catch((error: unknown) => {
      if (toFailure(error, true).kind === 'permission') this.#mayUnsubscribe = false
    })
  }

  #stop(): void {
    this.#cancelTimers()
    this.#reconnector.stop()
  }

  #handleConnect(connection: Connection): void {
    this.#sawActivity = true
    this.#scheduleHeartbeat(connection)
    for (const name of this.#channels.keys()) this.#subscribe(connection, name)
  }

  #subscribe(connection: Connection, name: string): void {
    this.#expectReply(connection, connection.subscribe(name), () => {
      const channel = this.#channels.get(name)
      if (!channel) return
      channel.isConfirmed = true
      for (const listener of channel.listeners) listener.ready()
      this.#hooks.onSubscribed?.()
    })
  }

  #scheduleHeartbeat(connection: Connection): void {
    this.#heartbeatTimer = this.#options.clock.setTimer(() => {
      if (!this.#sawActivity) this.#expectReply(connection, request(connection, 'ping'), () => {})
      this.#sawActivity = false
      this.#scheduleHeartbeat(connection)
    }, HEARTBEAT_MS)
  }

  /** Drops the connection if `reply` rejects or takes longer than the connect timeout. */
  #expectReply(connection: Connection, reply: Promise<unknown>, onReply: () => void): void {
    const { clock, connectTimeoutMs } = this.#options
    const timer = startIoTimeout(
      clock,
      () => {
        const problem = `no reply on the subscriber connection within ${connectTimeoutMs} ms`
        this.#reconnector.drop(connection, new RedisFailure('timeout', true, problem))
      },
      connectTimeoutMs,
    )
    this.#replyTimeouts.add(timer)
    reply.then(
      () => {
        timer.cancel()
        this.#replyTimeouts.delete(timer)
        if (connection !== this.#reconnector.live) return
        this.#sawActivity = true
        onReply()
      },
      (error: unknown) => {
        const failure = toFailure(error, true)
        if (connection === this.#reconnector.live) this.#hooks.onRejected?.(failure)
        this.#reconnector.drop(connection, failure)
      },
    )
  }

  #handleMessage(name: string, text: string): void {
    this.#sawActivity = true
    // An empty message is a probe that counts subscribers.
    if (text === '') return
    // A grant has several space-separated fields; a poll hint has one.
    if (!text.includes(' ')) this.#hooks.onPollHint?.()
    const channel = this.#channels.get(name)
    if (channel) for (const listener of channel.listeners) listener.message(text, this.#server)
  }

  #handleLoss(): void {
    this.#cancelTimers()
    this.#hooks.onLost?.()
    for (const channel of this.#channels.values()) {
      if (!channel.isConfirmed) continue
      channel.isConfirmed = false
      for (const listener of channel.listeners) listener.broken()
    }
  }

  #cancelTimers(): void {
    this.#heartbeatTimer?.cancel()
    this.#heartbeatTimer = undefined
    for (const timer of this.#replyTimeouts) timer.cancel()
    this.#replyTimeouts.clear()
  }
}

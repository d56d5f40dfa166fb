import type { Timer } from '../../../../core/contract/clock.ts'
import { queueMicrotask } from '../../../../system/timers.ts'
import { type PortOptions, RedisFailure, type SubscriptionListener } from '../base/port.ts'
import { ask, type Connection, type Dial } from '../protocol/connection.ts'
import { failureOf } from '../protocol/failure.ts'
import { limit } from './io-timeout.ts'
import { Reconnector } from './reconnector.ts'

/** Nobody sends on a subscribed connection, so a half-open one is found only by asking. */
const BEAT_MS = 5000

/** What becomes of the connection. Neither may throw. */
export interface SubscriptionCourse {
  /** The server refused to serve a channel. */
  refused?(failure: RedisFailure): void
  /** The connection that was up is gone. */
  lost?(): void
  /** The server serves a channel. */
  confirmed?(): void
  /** A server asks a waiter to look, and may have done so because it counts nobody here. */
  asked?(): void
}

interface Channel {
  readonly listeners: Set<SubscriptionListener>
  /** Confirmed by the server on the connection in use. */
  up: boolean
}

/** The connection that messages come in on, kept only while somebody listens. */
export class Subscriptions {
  readonly #options: PortOptions
  readonly #connector: Reconnector
  readonly #server: string | undefined
  readonly #course: SubscriptionCourse
  readonly #channels = new Map<string, Channel>()
  /** Confirmations and the heartbeat that are under way on the connection in use. */
  readonly #limits = new Set<Timer>()
  #beat: Timer | undefined
  #heard = false
  /** Whether the server has not refused to forget a channel. */
  #mayLeave = true
  #closed = false

  /** `server` is what the listeners are told of who sent a message. */
  constructor(options: PortOptions, dial: Dial, server?: string, course: SubscriptionCourse = {}) {
    this.#options = options
    this.#server = server
    this.#course = course
    this.#connector = new Reconnector(options, dial, {
      up: (connection) => this.#up(connection),
      lost: () => this.#lost(),
      refused: () => {},
      message: (channel, text) => this.#message(channel, text),
    })
  }

  add(name: string, listener: SubscriptionListener): { close(): Promise<void> } {
    if (!this.#closed) this.#add(name, listener)
    return {
      close: async () => this.#remove(name, listener),
    }
  }

  /** A channel that is up, and the connection on which it and all others are. */
  get confirmed(): { channel: string; connection: Connection } | undefined {
    const connection = this.#connector.live
    if (connection === undefined) return undefined
    for (const [channel, { up }] of this.#channels) if (up) return { channel, connection }
    return undefined
  }

  /** How long the connection in use has been up. */
  get upMs(): number {
    return this.#connector.upMs
  }

  /** Makes another connection. */
  leave(failure: RedisFailure): void {
    const { live } = this.#connector
    if (live) this.#connector.drop(live, failure)
  }

  /** Whether anybody listens. */
  get listening(): boolean {
    return this.#channels.size > 0
  }

  close(): void {
    this.#closed = true
    this.#channels.clear()
    this.#stop()
  }

  #add(name: string, listener: SubscriptionListener): void {
    const { live } = this.#connector
    const channel = this.#channels.get(name)
    if (channel) {
      channel.listeners.add(listener)
      if (channel.up) queueMicrotask(() => this.#ready(name, listener))
      return
    }
    this.#channels.set(name, { listeners: new Set([listener]), up: false })
    if (live) this.#confirm(live, name)
    else this.#connector.start()
  }

  #ready(name: string, listener: SubscriptionListener): void {
    const channel = this.#channels.get(name)
    if (channel?.up && channel.listeners.has(listener)) listener.ready()
  }

  /**
   * The connection goes with the last channel. Before, the server is told: a program with a
   * Holdfast for each request would else leave it more and more of them.
   */
  #remove(name: string, listener: SubscriptionListener): void {
    const channel = this.#channels.get(name)
    channel?.listeners.delete(listener)
    if (channel?.listeners.size !== 0) return
    this.#channels.delete(name)
    if (this.#channels.size === 0) return this.#stop()
    if (this.#mayLeave) this.#leave(name)
  }

  #leave(name: string): void {
    // A user whose rights were written for earlier versions may not. One refusal is enough: each
    // stands in the server's log.
    this.#connector.live?.unsubscribe(name).catch((error: unknown) => {
      if (failureOf(error, true).kind === 'permission') this.#mayLeave = false
    })
  }

  #stop(): void {
    this.#quiet()
    this.#connector.stop()
  }

  #up(connection: Connection): void {
    this.#heard = true
    this.#beat = this.#options.clock.setTimer(() => this.#heartbeat(connection), BEAT_MS)
    for (const name of this.#channels.keys()) this.#confirm(connection, name)
  }

  #confirm(connection: Connection, name: string): void {
    this.#expect(connection, connection.subscribe(name), () => {
      const channel = this.#channels.get(name)
      if (!channel) return
      channel.up = true
      for (const listener of channel.listeners) listener.ready()
      this.#course.confirmed?.()
    })
  }

  #heartbeat(connection: Connection): void {
    if (!this.#heard) this.#expect(connection, ask(connection, 'ping'), () => {})
    this.#heard = false
    this.#beat = this.#options.clock.setTimer(() => this.#heartbeat(connection), BEAT_MS)
  }

  /**
   * Waits for an answer no longer than a connection may take; without it the connection is dead.
   */
  #expect(connection: Connection, answer: Promise<unknown>, then: () => void): void {
    const { clock, connectTimeoutMs } = this.#options
    const timer = limit(
      clock,
      () => {
        const problem = `no answer on the subscription within ${connectTimeoutMs} ms`
        this.#connector.drop(connection, new RedisFailure('timeout', true, problem))
      },
      connectTimeoutMs,
    )
    this.#limits.add(timer)
    answer.then(
      () => {
        timer.cancel()
        this.#limits.delete(timer)
        if (connection !== this.#connector.live) return
        this.#heard = true
        then()
      },
      (error: unknown) => {
        const failure = failureOf(error, true)
        if (connection === this.#connector.live) this.#course.refused?.(failure)
        this.#connector.drop(connection, failure)
      },
    )
  }

  #message(name: string, text: string): void {
    this.#heard = true
    // Only a question who hears it.
    if (text === '') return
    // A grant has several words.
    if (!text.includes(' ')) this.#course.asked?.()
    const channel = this.#channels.get(name)
    if (channel) for (const listener of channel.listeners) listener.message(text, this.#server)
  }

  #lost(): void {
    this.#quiet()
    this.#course.lost?.()
    for (const channel of this.#channels.values()) {
      if (!channel.up) continue
      channel.up = false
      for (const listener of channel.listeners) listener.broken()
    }
  }

  #quiet(): void {
    this.#beat?.cancel()
    this.#beat = undefined
    for (const timer of this.#limits) timer.cancel()
    this.#limits.clear()
  }
}

import type { Timer } from '../../../../core/contract/clock.ts'
import { systemRandom } from '../../../../system/random.ts'
import type { TransportEvents } from '../base/events.ts'
import { RedisFailure, type Reply, type TransportOptions } from '../base/transport.ts'
import { type Connection, type Dial, request } from '../protocol/connection.ts'
import { toFailure } from '../protocol/failure.ts'
import { parseHello } from '../protocol/hello.ts'
import { Commands } from './commands.ts'
import type { CommandOptions } from './pending-commands.ts'
import { PROBE_MESSAGE, SplitDetector } from './split-detector.ts'
import { Subscriptions } from './subscriptions.ts'
import { TemporaryConnections } from './temporary-connections.ts'

/** The health check interval. Waiters send too few commands to detect a failover from errors. */
const TICK_MS = 500
/** After this many ticks without a reply, assume that there are no holders or waiters. */
const MAX_IDLE_TICKS = 10
/** Ticks between DNS lookups of the server's address. */
const ADDRESS_CHECK_TICKS = 10
/** Ticks between probe connections if the lookup shows no change. */
const PROBE_TICKS = 120

/** Matches the channel pattern that Holdfast's ACL rules allow. */
const PROBE_CHANNEL_PREFIX = 'holdfast:grants:'

export interface ServerRoute {
  readonly dialCommands: Dial
  readonly dialSubscriptions: Dial
  readonly publish: 'publish' | 'spublish'
  /** The server name that is passed to listeners. */
  readonly name: string
  /** A channel based on `name` that this server owns; `undefined` if it has no known slots. */
  channelFor(name: string): string | undefined
  /** See `CommandsListener`. */
  isSelfRedirect?(failure: RedisFailure): boolean
}

/** The callbacks must not throw. */
export interface ServerListener {
  /** The command connection opened. */
  onConnect?(): void
  /** The server rejected a subscription or failed a health check. */
  onRejected?(failure: RedisFailure): void
}

/**
 * The command connection and the subscription connection to one server. A failover may close
 * neither, so this class checks that both reach the same server, that it is still the primary, and
 * that the address still points to it.
 */
export class ServerConnections {
  readonly commands: Commands
  readonly subscriptions: Subscriptions
  readonly #options: TransportOptions
  readonly #route: ServerRoute
  readonly #listener: ServerListener
  readonly #splitDetector: SplitDetector
  readonly #probes: TemporaryConnections
  #blockingCommands: Commands | undefined
  #timer: Timer | undefined
  #ticks = 0
  #idleTicks = 0
  #lastReplyCount = 0
  #isCheckingAddress = false
  /** A connection whose IP address has left DNS, but which a probe showed to be still correct. */
  #aliasedConnection: Connection | undefined
  #closed = false

  constructor(
    options: TransportOptions,
    route: ServerRoute,
    events: TransportEvents,
    listener: ServerListener = {},
  ) {
    this.#options = options
    this.#probes = new TemporaryConnections(options)
    this.#route = route
    this.#listener = listener
    this.commands = new Commands(options, route.dialCommands, {
      onLost: () => {
        // It has no address check of its own, and could stay on a former primary.
        this.#blockingCommands?.close()
        this.#blockingCommands = undefined
        events.emitDisconnect(route.name)
      },
      onConnect: () => {
        this.#timer ??= this.#scheduleTick()
        this.#lastReplyCount = 0
        void this.#splitDetector.check()
        listener.onConnect?.()
      },
      isSelfRedirect: (failure) => route.isSelfRedirect?.(failure) ?? false,
      wantsDemotionInfo: () => events.hasDemotionListeners,
      onDemotion: (info) => events.emitDemotion(route.name, info),
    })
    this.subscriptions = new Subscriptions(options, route.dialSubscriptions, route.name, {
      onLost: () => events.emitDisconnect(route.name),
      onRejected: (failure) => listener.onRejected?.(failure),
      onSubscribed: () => void this.#splitDetector.check(),
      onPollHint: () => void this.#splitDetector.check(),
    })
    const { commands, subscriptions } = this
    this.#splitDetector = new SplitDetector({
      clock: options.clock,
      subscriptions,
      countSubscribers: (channel) => this.countSubscribers(channel),
      reconnect: (failure) => {
        // The older connection is the one that predates the failover.
        if (commands.uptimeMs < subscriptions.uptimeMs) subscriptions.reconnect(failure)
        else void commands.reconnectAfterDemotion(failure)
      },
    })
  }

  /** The connection for a command. No state depends on the one for blocking commands. */
  commandsFor({ blocking }: CommandOptions): Commands {
    if (!blocking || this.#closed) return this.commands
    this.#blockingCommands ??= new Commands(this.#options, this.#route.dialCommands, {
      onLost: () => {},
      onConnect: () => {},
      isSelfRedirect: (failure) => this.#route.isSelfRedirect?.(failure) ?? false,
      wantsDemotionInfo: () => false,
      onDemotion: () => {},
    })
    return this.#blockingCommands
  }

  close(): void {
    this.#closed = true
    this.#timer?.cancel()
    this.#probes.destroyAll()
    this.commands.close()
    this.#blockingCommands?.close()
    this.subscriptions.close()
    this.#splitDetector.close()
  }

  /**
   * Counts the subscribers on the command connection's server; `undefined` if unknown. Never opens
   * a connection.
   */
  async countSubscribers(channel: string): Promise<Reply | undefined> {
    if (this.commands.live === undefined) return undefined
    return await this.#tryCommand(this.#route.publish, [channel, PROBE_MESSAGE])
  }

  #scheduleTick(): Timer {
    return this.#options.clock.setTimer(() => {
      this.#timer = this.#scheduleTick()
      this.#tick()
    }, TICK_MS)
  }

  #tick(): void {
    this.#ticks += 1
    const { live, replyCount } = this.commands
    if (live === undefined) return
    const isIdle = replyCount === this.#lastReplyCount
    this.#idleTicks = isIdle ? this.#idleTicks + 1 : 0
    this.#lastReplyCount = replyCount
    // Check on the first idle tick, then once a second.
    const isDue = this.#idleTicks % 2 === 1 && this.#idleTicks <= MAX_IDLE_TICKS
    if (isDue && this.subscriptions.hasListeners) {
      void this.#checkRole()
    }
    if (this.#ticks % ADDRESS_CHECK_TICKS === 0) void this.#checkAddress(live)
  }

  /** Uses HELLO, which reports the role and needs no ACL permission. */
  async #checkRole(): Promise<void> {
    const reply = await this.#tryCommand('hello', [])
    if (!parseHello(reply).isReplica) return
    const failure = new RedisFailure('unavailable', true, 'READONLY the server is a replica now')
    void this.commands.reconnectAfterDemotion(failure)
    this.#listener.onRejected?.(failure)
  }

  /** After an address change, the old server may remain a primary and keep granting locks. */
  async #checkAddress(live: Connection): Promise<void> {
    if (this.#isCheckingAddress) return
    this.#isCheckingAddress = true
    try {
      const hasMoved =
        this.#aliasedConnection !== live && (await live.hasAddressChanged?.()) === true
      const isDue = this.#ticks % PROBE_TICKS < ADDRESS_CHECK_TICKS
      if (!hasMoved && !isDue) return
      const isOtherServer = (await this.#probeForOtherServer()) ?? hasMoved
      if (hasMoved && !isOtherServer) this.#aliasedConnection = live
      if (!isOtherServer || live !== this.commands.live) return
      const problem = 'the address now points to a different server'
      this.commands.reconnect(new RedisFailure('connection', true, problem))
    } catch {
      // The probe failed. Keep the connection until a later check succeeds.
    } finally {
      this.#isCheckingAddress = false
    }
  }

  /**
   * Whether a new connection reaches a different primary; `undefined` if unknown. Comparing IP
   * addresses is not enough, because DNS may rotate through several for one server. Instead,
   * subscribe on a new connection and publish on the current one: PUBLISH counts only local
   * subscribers.
   */
  async #probeForOtherServer(): Promise<boolean | undefined> {
    const channel = this.#route.channelFor(PROBE_CHANNEL_PREFIX + systemRandom.identity())
    if (channel === undefined) return undefined
    const { publish, dialCommands, dialSubscriptions } = this.#route
    return await this.#probes.use(dialSubscriptions, async (subscriber) => {
      if (parseHello(await request(subscriber, 'hello').catch(() => undefined)).isReplica)
        return false
      try {
        await subscriber.subscribe(channel)
      } catch {
        return undefined
      }
      const subscribers = await this.#tryCommand(publish, [channel, PROBE_MESSAGE])
      if (subscribers !== 0) return subscribers === undefined ? undefined : false
      // Some proxies always return 0, so confirm that a new connection does count the subscriber.
      return await this.#probes.use(dialCommands, async (publisher) => {
        return (await request(publisher, publish, [channel, PROBE_MESSAGE])) !== 0
      })
    })
  }

  /** Resolves to `undefined` if the command fails. */
  async #tryCommand(name: string, args: readonly string[]): Promise<Reply | undefined> {
    if (this.#closed) return undefined
    const options: CommandOptions = { timeoutMs: this.#options.connectTimeoutMs }
    try {
      const reply = await this.commands.run(name, args, options)
      // Health checks do not count as activity: they succeed on a replica too.
      this.#lastReplyCount += 1
      return reply
    } catch (error) {
      const failure = toFailure(error, true)
      if (failure.kind === 'unavailable') this.#listener.onRejected?.(failure)
      return undefined
    }
  }
}

import type { Timer } from '../../../../core/contract/clock.ts'
import { systemRandom } from '../../../../system/random.ts'
import { type PortOptions, RedisFailure, type Reply } from '../base/port.ts'
import { ask, type Connection, type Dial } from '../protocol/connection.ts'
import { failureOf } from '../protocol/failure.ts'
import { readHello } from '../protocol/hello.ts'
import { Commands } from './commands.ts'
import { limit } from './io-timeout.ts'
import type { CommandOptions } from './pending-commands.ts'
import { Meeting, NOTHING } from './split-detector.ts'
import { Subscriptions } from './subscriptions.ts'

/** Who waits sends next to nothing, and has to notice a switch of roles all the same. */
const BEAT_MS = 500
/** Beats without an answer to anybody, after which nobody is taken to wait or to hold. */
const MOST_QUIET_BEATS = 10
/** Beats from one look at the address to the next. */
const LOOK_BEATS = 10
/** Beats from one connection that is made only to see where it leads to the next. */
const SCOUT_BEATS = 120

/** Begins like the channels that Holdfast has a right to. */
const OWN_CHANNEL = 'holdfast:grants:'

/** How one server is reached. */
export interface ServerRoute {
  readonly dialCommands: Dial
  readonly dialSubscriptions: Dial
  readonly publish: 'publish' | 'spublish'
  /** What the listeners are told of who sent a message. */
  readonly name: string
  /** The channel with this name at the server; `undefined` while it is known to serve none. */
  channelFor(name: string): string | undefined
  /** Whether the server sends its clients to the very address that it was reached at. */
  isCircular?(failure: RedisFailure): boolean
}

/** What becomes of the connections. None of these may throw. */
export interface ServerCourse {
  /** A connection that was up is gone. */
  lost(): void
  /** Commands have a connection, the first one or another. */
  up?(): void
  /** See `CommandsCourse`. */
  readonly ended?: ((info: string) => void) | undefined
  /** The server does not serve a channel, or is the primary no more. */
  refused?(failure: RedisFailure): void
}

/**
 * The connections to one server: commands go over one, and messages come in on the other. A switch
 * of servers cuts neither of them, so it is asked for again and again whether they lead to one
 * server, whether that is the primary, and whether the address still leads to it.
 */
export class ServerConnections {
  readonly commands: Commands
  readonly subscriptions: Subscriptions
  readonly #options: PortOptions
  readonly #route: ServerRoute
  readonly #course: ServerCourse
  readonly #meeting: Meeting
  readonly #scouts = new Set<Connection>()
  #timer: Timer | undefined
  #beats = 0
  #quietBeats = 0
  #repliesBefore = 0
  #isLooking = false
  /** One that led to this very server through an address that its name had no more. */
  #hasAliases: Connection | undefined
  #closed = false

  constructor(options: PortOptions, route: ServerRoute, course: ServerCourse) {
    this.#options = options
    this.#route = route
    this.#course = course
    this.commands = new Commands(options, route.dialCommands, {
      lost: () => course.lost(),
      up: () => {
        this.#timer ??= this.#nextBeat()
        this.#repliesBefore = 0
        void this.#meeting.check()
        course.up?.()
      },
      isCircular: (failure) => route.isCircular?.(failure) ?? false,
      get ended() {
        return course.ended
      },
    })
    this.subscriptions = new Subscriptions(options, route.dialSubscriptions, route.name, {
      lost: () => course.lost(),
      refused: (failure) => course.refused?.(failure),
      confirmed: () => void this.#meeting.check(),
      asked: () => void this.#meeting.check(),
    })
    const { commands, subscriptions } = this
    this.#meeting = new Meeting({
      clock: options.clock,
      subscriptions,
      count: (channel) => this.count(channel),
      part: (failure) => {
        if (commands.upMs < subscriptions.upMs) subscriptions.leave(failure)
        else void commands.part(failure)
      },
    })
  }

  close(): void {
    this.#closed = true
    this.#timer?.cancel()
    for (const scout of this.#scouts) scout.destroy()
    this.commands.close()
    this.subscriptions.close()
    this.#meeting.close()
  }

  /**
   * How many listen at the server that commands go to; `undefined` where that is not known, as
   * without a connection for commands, which is not made for this.
   */
  async count(channel: string): Promise<Reply | undefined> {
    if (this.commands.live === undefined) return undefined
    return await this.#ask(this.#route.publish, [channel, NOTHING])
  }

  #nextBeat(): Timer {
    return this.#options.clock.setTimer(() => {
      this.#timer = this.#nextBeat()
      this.#beat()
    }, BEAT_MS)
  }

  #beat(): void {
    this.#beats += 1
    const { live, replies } = this.commands
    if (live === undefined) return
    const isQuiet = replies === this.#repliesBefore
    this.#quietBeats = isQuiet ? this.#quietBeats + 1 : 0
    this.#repliesBefore = replies
    // The first quiet beat asks, and then every other one: once a second.
    const isDue = this.#quietBeats % 2 === 1 && this.#quietBeats <= MOST_QUIET_BEATS
    if (isDue && this.subscriptions.listening) {
      void this.#assertPrimary()
    }
    if (this.#beats % LOOK_BEATS === 0) void this.#look(live)
  }

  /** HELLO needs no right, and tells the role. */
  async #assertPrimary(): Promise<void> {
    const reply = await this.#ask('hello', [])
    if (!readHello(reply).isReplica) return
    const failure = new RedisFailure('unavailable', true, 'READONLY the server is a replica now')
    void this.commands.part(failure)
    this.#course.refused?.(failure)
  }

  /** The server of before may live on as a second primary, and goes on to grant locks. */
  async #look(live: Connection): Promise<void> {
    if (this.#isLooking) return
    this.#isLooking = true
    try {
      const hasMoved = this.#hasAliases !== live && (await live.leadsElsewhere?.()) === true
      const isDue = this.#beats % SCOUT_BEATS < LOOK_BEATS
      if (!hasMoved && !isDue) return
      const isAnother = (await this.#isAnother()) ?? hasMoved
      if (hasMoved && !isAnother) this.#hasAliases = live
      if (!isAnother || live !== this.commands.live) return
      const problem = 'the address leads to another server now'
      this.commands.leave(new RedisFailure('connection', true, problem))
    } catch {
      // A server that cannot be reached now is tried again at the next look.
    } finally {
      this.#isLooking = false
    }
  }

  /**
   * Whether a new connection leads to another primary than the one in use: a name may have many
   * addresses of one server, in turns. A server counts only who listens at itself, so the one in
   * use publishes to a listener at the new connection. `undefined` where this cannot be told.
   */
  async #isAnother(): Promise<boolean | undefined> {
    const channel = this.#route.channelFor(OWN_CHANNEL + systemRandom.identity())
    if (channel === undefined) return undefined
    const { publish, dialCommands, dialSubscriptions } = this.#route
    return await this.#scout(dialSubscriptions, async (listener) => {
      if (readHello(await ask(listener, 'hello').catch(() => undefined)).isReplica) return false
      try {
        await listener.subscribe(channel)
      } catch {
        return undefined
      }
      const heard = await this.#ask(publish, [channel, NOTHING])
      if (heard !== 0) return heard === undefined ? undefined : false
      // Nobody is counted behind some proxies, not even by the server that the listener is at.
      return await this.#scout(dialCommands, async (there) => {
        return (await ask(there, publish, [channel, NOTHING])) !== 0
      })
    })
  }

  async #scout<T>(dial: Dial, use: (connection: Connection) => Promise<T>): Promise<T> {
    const connection = dial({ lost() {}, message() {} })
    const { clock, connectTimeoutMs } = this.#options
    const timer = limit(clock, () => connection.destroy(), connectTimeoutMs)
    this.#scouts.add(connection)
    try {
      await connection.open()
      return await use(connection)
    } finally {
      timer.cancel()
      this.#scouts.delete(connection)
      connection.destroy()
    }
  }

  /** `undefined` where the server did not answer, or refused. */
  async #ask(name: string, args: readonly string[]): Promise<Reply | undefined> {
    if (this.#closed) return undefined
    const options: CommandOptions = { timeoutMs: this.#options.connectTimeoutMs }
    try {
      const reply = await this.commands.run(name, args, options)
      // The answer is none to anybody, and a replica gives it as well.
      this.#repliesBefore += 1
      return reply
    } catch (error) {
      const failure = failureOf(error, true)
      if (failure.kind === 'unavailable') this.#course.refused?.(failure)
      return undefined
    }
  }
}

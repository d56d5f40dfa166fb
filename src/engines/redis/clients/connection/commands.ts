import { type PortOptions, RedisFailure, type Reply } from '../base/port.ts'
import type { Connection, Dial } from '../protocol/connection.ts'
import { failureOf, isFromReplica, notSent, timeoutFailure, underWay } from '../protocol/failure.ts'
import {
  type CommandOptions,
  type Outcomes,
  PendingCommand,
  PendingCommands,
} from './pending-commands.ts'
import { Reconnector } from './reconnector.ts'

/** What becomes of the connection. None of these may throw. */
export interface CommandsCourse {
  /** The connection that was up is gone. */
  lost(): void
  /** There is a connection, the first one or another. */
  up?(): void
  /** Told what a server that may be a replica now says to INFO replication, if anybody asks. */
  readonly ended?: ((info: string) => void) | undefined
  /** Whether a server sends its client to the very address that it was reached at. */
  isCircular?(failure: RedisFailure): boolean
}

/** How long a server that is left may take to say how its history ended. */
const FAREWELL_MS = 200

/**
 * The connection that commands go over. A command waits only for a connection that is being made
 * and has not yet failed; it is written at most once, and never after it was reported.
 */
export class Commands implements Outcomes {
  readonly #connector: Reconnector
  readonly #pending: PendingCommands
  readonly #course: CommandsCourse
  /** Commands that wait for the connection, in the order they were made; some may be over. */
  #parked: PendingCommand[] = []
  /** Answers that came over the connection in use. */
  replies = 0
  #farewell: Promise<void> | undefined
  #closed = false

  constructor(options: PortOptions, dial: Dial, course: CommandsCourse) {
    this.#course = course
    this.#pending = new PendingCommands(options.clock, (command) => this.#expired(command))
    this.#connector = new Reconnector(options, dial, {
      up: (connection) => this.#up(connection),
      lost: (failure) => this.#lost(failure),
      refused: (failure) => this.#fail(this.#takeParked(), failure),
      message: () => {},
    })
  }

  run(name: string, args: readonly (string | number)[], options: CommandOptions): Promise<Reply> {
    return new Promise((resolve, reject) => {
      const { live, failure } = this.#connector
      if (!live && (this.#closed || failure)) {
        reject(failure ? notSent(failure) : closedFailure())
        return
      }
      const command = new PendingCommand(this, name, args, options, resolve, reject)
      this.#pending.add(command)
      if (live) {
        this.#send(live, command)
      } else {
        this.#parked.push(command)
        this.#connector.start()
      }
    })
  }

  /** The connection in use, while there is one. */
  get live(): Connection | undefined {
    return this.#connector.live
  }

  /** How long it has been up. */
  get upMs(): number {
    return this.#connector.upMs
  }

  /** Makes another connection; what is under way on this one may have run. */
  leave(failure: RedisFailure): void {
    const { live } = this.#connector
    if (live) this.#connector.drop(live, failure)
  }

  /** The same for a server that is no primary any more, once it has said how its history ended. */
  async part(failure: RedisFailure): Promise<void> {
    const { live } = this.#connector
    if (this.#course.ended !== undefined) await this.askEnd()
    if (live) this.#connector.drop(live, failure)
  }

  /** Lets the server say that. Never rejects: where it does not, nobody is told. */
  askEnd(): Promise<void> {
    const { ended } = this.#course
    if (ended === undefined || this.live === undefined) return Promise.resolve()
    this.#farewell ??= this.run('info', ['replication'], { timeoutMs: FAREWELL_MS })
      .then((info) => ended(String(info)))
      .catch(() => {})
      .finally(() => {
        this.#farewell = undefined
      })
    return this.#farewell
  }

  close(): void {
    this.#closed = true
    this.#connector.stop()
    this.#fail(this.#pending.takeAll(), closedFailure())
    this.#parked = []
    this.#pending.close()
  }

  #up(connection: Connection): void {
    this.replies = 0
    const parked = this.#parked
    this.#parked = []
    for (const command of parked) if (command.group) this.#send(connection, command)
    this.#course.up?.()
  }

  #send(connection: Connection, command: PendingCommand): void {
    command.connection = connection
    command.repliesBefore = this.replies
    connection.send(command)
  }

  answered(command: PendingCommand, reply: Reply): void {
    this.#count(command)
    if (this.#pending.take(command)) command.resolve(reply)
  }

  refused(command: PendingCommand, error: unknown): void {
    const failure = failureOf(error, true)
    if (failure.kind !== 'connection') this.#count(command)
    if (this.#pending.take(command)) command.reject(failure)
    // After a switch of roles the address may lead to the new primary, but only a new connection
    // does. Under a steady load there is no moment at which nothing else is under way.
    const isPast =
      isFromReplica(failure, this.#connector.upMs) || this.#course.isCircular?.(failure)
    if (!command.connection || !isPast) return
    if (command.connection === this.live) void this.part(failure)
    else this.#connector.drop(command.connection, failure)
  }

  /** There was an answer, whatever it said. */
  #count({ connection }: PendingCommand): void {
    if (connection === this.#connector.live) this.replies += 1
  }

  #expired(command: PendingCommand): void {
    if (command.connection === undefined) {
      command.reject(this.#connector.noConnection(command.timeoutMs))
      return
    }
    const failure = timeoutFailure(command.name, command.timeoutMs)
    command.reject(failure)
    // Answers come in order. As long as some come the server is slow; when none does, the
    // connection may be dead without anybody having said so.
    const { live } = this.#connector
    if (live && this.replies === command.repliesBefore) this.#connector.drop(live, failure)
  }

  #lost(failure: RedisFailure): void {
    this.#fail(this.#pending.takeAll(), failure)
    this.#course.lost()
  }

  #takeParked(): PendingCommand[] {
    const parked = this.#parked.filter((command) => this.#pending.take(command))
    this.#parked = []
    return parked
  }

  #fail(commands: readonly PendingCommand[], failure: RedisFailure): void {
    for (const command of commands) {
      command.reject(command.connection ? underWay(failure) : notSent(failure))
    }
  }
}

function closedFailure(): RedisFailure {
  return new RedisFailure('connection', false, 'the connection was closed by close()')
}

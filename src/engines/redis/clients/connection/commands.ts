import { RedisFailure, type Reply, type TransportOptions } from '../base/transport.ts'
import { type Connection, type Dial, request } from '../protocol/connection.ts'
import {
  asInFlight,
  asNotSent,
  closedFailure,
  isFromReplica,
  serverFailure,
  timeoutFailure,
  toFailure,
} from '../protocol/failure.ts'
import { type CommandOptions, type PendingCommand, PendingCommands } from './pending-commands.ts'
import { Reconnector } from './reconnector.ts'

/** The callbacks must not throw. */
export interface CommandsListener {
  /** An open connection was lost. */
  onLost(): void
  /** Called after the first connect and every reconnect. */
  onConnect(): void
  /** Whether to spend an INFO command on `onDemotion`. */
  wantsDemotionInfo(): boolean
  /** Receives the INFO replication output of a server that may have been demoted. */
  onDemotion(info: string): void
  /** Whether `failure` redirects to the address in use, which then belongs to another server. */
  isSelfRedirect(failure: RedisFailure): boolean
}

const DEMOTION_INFO_TIMEOUT_MS = 200

/** Handled like a read-only replica's own reply, so the next connection checks the role again. */
const REPLICA_REPLY = 'READONLY the server is a replica; connect to the primary'

/**
 * The command connection to one server. A command waits for a connection only until an attempt
 * fails; after that, commands fail fast until the server is back. Each command is written at most
 * once, and never after it has been rejected.
 */
export class Commands {
  readonly #reconnector: Reconnector
  readonly #pending: PendingCommands
  readonly #listener: CommandsListener
  /** Commands waiting for a connection, oldest first. Some may have timed out already. */
  #unsent: PendingCommand[] = []
  /** Replies received on the current connection, including error replies. */
  replyCount = 0
  #demotionReport: Promise<void> | undefined
  #closed = false

  constructor(options: TransportOptions, dial: Dial, listener: CommandsListener) {
    this.#listener = listener
    this.#pending = new PendingCommands(options.clock, (command) => this.#handleTimeout(command))
    this.#reconnector = new Reconnector(options, dial, {
      onConnect: (connection) => this.#handleConnect(connection),
      onLost: (failure) => this.#handleLoss(failure),
      onConnectError: (failure) => this.#fail(this.#takeUnsent(), failure),
      onMessage: () => {},
    })
  }

  run(name: string, args: readonly (string | number)[], options: CommandOptions): Promise<Reply> {
    return new Promise((resolve, reject) => {
      const { live, failure } = this.#reconnector
      if (!live && (this.#closed || failure)) {
        reject(failure ? asNotSent(failure) : closedFailure())
        return
      }
      const command: PendingCommand = {
        name,
        args,
        asking: options.asking ?? false,
        timeoutMs: options.timeoutMs,
        isWrite: options.isWrite ?? false,
        onReply: (reply) => {
          if (command.connection === this.#reconnector.live) this.replyCount += 1
          if (this.#pending.take(command)) resolve(reply)
        },
        onError: (error) => this.#handleError(command, error),
        reject,
        connection: undefined,
        replyCountAtSend: 0,
        dueAt: 0,
        list: undefined,
        previous: undefined,
        next: undefined,
        nextInFlight: undefined,
      }
      this.#pending.add(command)
      if (live) {
        this.#send(live, command)
      } else {
        this.#unsent.push(command)
        this.#reconnector.start()
      }
    })
  }

  get live(): Connection | undefined {
    return this.#reconnector.live
  }

  get uptimeMs(): number {
    return this.#reconnector.uptimeMs
  }

  /** Replaces the connection. In-flight commands fail with `mayHaveRun` set. */
  reconnect(failure: RedisFailure): void {
    const { live } = this.#reconnector
    if (live) this.#reconnector.drop(live, failure)
  }

  /** Like `reconnect`, but first reports the old primary's replication state. */
  async reconnectAfterDemotion(failure: RedisFailure): Promise<void> {
    const { live } = this.#reconnector
    if (this.#listener.wantsDemotionInfo()) await this.reportDemotion()
    if (live) this.#reconnector.drop(live, failure)
  }

  /** Passes the server's INFO replication output to the listener. Best effort: never rejects. */
  reportDemotion(): Promise<void> {
    if (!this.#listener.wantsDemotionInfo() || this.live === undefined) return Promise.resolve()
    this.#demotionReport ??= this.run('info', ['replication'], {
      timeoutMs: DEMOTION_INFO_TIMEOUT_MS,
    })
      .then((info) => this.#listener.onDemotion(String(info)))
      .catch(() => {})
      .finally(() => {
        this.#demotionReport = undefined
      })
    return this.#demotionReport
  }

  close(): void {
    this.#closed = true
    this.#reconnector.stop()
    this.#fail(this.#pending.takeAll(), closedFailure())
    this.#unsent = []
    this.#pending.close()
  }

  #handleConnect(connection: Connection): void {
    this.replyCount = 0
    const unsent = this.#unsent
    this.#unsent = []
    for (const command of unsent) {
      if (command.list) this.#send(connection, command)
      // Connecting used up part of its timeout, which therefore says nothing about the connection.
      command.replyCountAtSend = -1
    }
    this.#listener.onConnect()
  }

  #send(connection: Connection, command: PendingCommand): void {
    command.connection = connection
    command.replyCountAtSend = this.replyCount
    if (!command.isWrite || !connection.isReplica) return connection.send(command)
    // The refusal drops the connection, so it must follow the replies to earlier commands.
    const refuse = () => command.onError(serverFailure(REPLICA_REPLY))
    request(connection, 'hello').then(refuse, refuse)
  }

  #handleError(command: PendingCommand, error: unknown): void {
    const failure = toFailure(error, true)
    if (failure.kind !== 'connection' && command.connection === this.live) this.replyCount += 1
    if (this.#pending.take(command)) command.reject(failure)
    // After a failover, only a new connection can reach the new primary. Do not wait for in-flight
    // commands to drain: under steady load they never do.
    const isDemoted =
      isFromReplica(failure, this.#reconnector.uptimeMs) || this.#listener.isSelfRedirect(failure)
    if (!command.connection || !isDemoted) return
    if (command.connection === this.live) void this.reconnectAfterDemotion(failure)
    else this.#reconnector.drop(command.connection, failure)
  }

  #handleTimeout(command: PendingCommand): void {
    if (command.connection === undefined) {
      command.reject(this.#reconnector.connectTimeoutFailure(command.timeoutMs))
      return
    }
    const failure = timeoutFailure(command.name, command.timeoutMs)
    command.reject(failure)
    // If other replies have arrived since the command was sent, the server is only slow. Otherwise
    // the connection may be half-open.
    const { live } = this.#reconnector
    if (live && this.replyCount === command.replyCountAtSend) this.#reconnector.drop(live, failure)
  }

  #handleLoss(failure: RedisFailure): void {
    this.#fail(this.#pending.takeAll(), failure)
    this.#listener.onLost()
  }

  #takeUnsent(): PendingCommand[] {
    const unsent = this.#unsent.filter((command) => this.#pending.take(command))
    this.#unsent = []
    return unsent
  }

  #fail(commands: readonly PendingCommand[], failure: RedisFailure): void {
    for (const command of commands) {
      command.reject(command.connection ? asInFlight(failure) : asNotSent(failure))
    }
  }
}

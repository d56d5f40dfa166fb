import type { Reply } from '../base/port.ts'

/** What a connection tells its maker. Neither call may throw. */
export interface Watcher {
  /**
   * The connection is of no use any more. Said at least once when it ends by itself after `open`.
   */
  lost(error: unknown): void
  message(channel: string, text: string): void
}

/**
 * A command that hears of its answer. By calls and not by a promise: commands come by the ten
 * thousand a second.
 */
export interface Command {
  readonly name: string
  readonly args: readonly (string | number)[]
  /** An ASKING goes right before it. */
  readonly asking: boolean
  answered(reply: Reply): void
  /** Told what went wrong: `NotSent` only when nothing was written. */
  refused(error: unknown): void
  /** The next command on its connection, which alone reads and writes it. */
  follower?: Command | undefined
}

/**
 * One connection, used until it is lost and then thrown away. The reconnecting is done outside, for
 * all alike: a client library parks, re-sends or forgets commands in its own way when it does so.
 */
export interface Connection {
  /** Resolves when commands can be sent, rejects when there will be no connection. Called once. */
  open(): Promise<void>
  /** What `open` waits for now, as a sentence for messages, where more is known than that. */
  readonly awaits?: string | undefined
  /** Never throws. */
  send(command: Command): void
  /** Resolves when the server confirmed. Asking twice for one channel does no harm. */
  subscribe(channel: string): Promise<unknown>
  unsubscribe(channel: string): Promise<unknown>
  /**
   * Whether the address that it was made for is that of other servers now. Missing where that
   * cannot be seen without another connection.
   */
  leadsElsewhere?(): Promise<boolean>
  /** Ends it at once, whatever is under way; allowed in every state and more than once. */
  destroy(): void
}

/** What a connection is made for. `shard` is for the subscriptions of one node of a Cluster. */
export type Purpose = 'commands' | 'subscriptions' | 'shard'

/** Makes a connection, which is not yet open. */
export type Dial = (watcher: Watcher) => Connection

/** Sends a command, and resolves to its answer. */
export function ask(
  connection: Connection,
  name: string,
  args: readonly (string | number)[] = [],
): Promise<Reply> {
  return new Promise((answered, refused) => {
    connection.send({ name, args, asking: false, answered, refused })
  })
}

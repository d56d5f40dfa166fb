import type { PortOptions, RedisFailure, Reply } from '../base/port.ts'
import type { CommandOptions } from '../connection/pending-commands.ts'
import { ServerConnections } from '../connection/server-connections.ts'
import type { Subscriptions } from '../connection/subscriptions.ts'
import type { Dial, Purpose } from '../protocol/connection.ts'

/** What a node tells the port that it belongs to. */
export interface NodeCourse {
  broke(name: string): void
  /** Commands to the node have a connection, the first one or another. */
  up(): void
  /** See `CommandsCourse`; `undefined` while nobody wants to know. */
  readonly ended: ((name: string, info: string) => void) | undefined
  /** The node does not serve a channel, or not any more. */
  refused(name: string, failure: RedisFailure): void
  /** The channel with this name on which the node serves listeners, as far as is known. */
  channelAt(name: string, channel: string): string | undefined
  /** Whether the failure sends a command of this node to this node. */
  isCircular(name: string, failure: RedisFailure): boolean
}

/** The connections to one node of a Cluster, made when they are first needed. */
export class ClusterNode {
  readonly #server: ServerConnections
  #underWay = 0

  constructor(
    name: string,
    dial: (purpose: Purpose) => Dial,
    options: PortOptions,
    course: NodeCourse,
  ) {
    this.#server = new ServerConnections(
      options,
      {
        dialCommands: dial('commands'),
        dialSubscriptions: dial('shard'),
        publish: 'spublish',
        name,
        channelFor: (channel) => course.channelAt(name, channel),
        isSelfRedirect: (failure) => course.isCircular(name, failure),
      },
      {
        onLost: () => course.broke(name),
        onConnect: () => course.up(),
        get ended() {
          const { ended } = course
          return ended && ((info: string) => ended(name, info))
        },
        onRejected: (failure) => course.refused(name, failure),
      },
    )
  }

  get subscriptions(): Subscriptions {
    return this.#server.subscriptions
  }

  /** See `ServerConnections`. */
  count(channel: string): Promise<Reply | undefined> {
    return this.#server.countSubscribers(channel)
  }

  /** Nobody waits for an answer. */
  get idle(): boolean {
    return this.#underWay === 0
  }

  /** See `Commands`. */
  async askEnd(): Promise<void> {
    this.#underWay += 1
    await this.#server.commands.reportDemotion()
    this.#underWay -= 1
  }

  async run(
    name: string,
    args: readonly (string | number)[],
    options: CommandOptions,
  ): Promise<Reply> {
    this.#underWay += 1
    try {
      return await this.#server.commands.run(name, args, options)
    } finally {
      this.#underWay -= 1
    }
  }

  close(): void {
    this.#server.close()
  }
}

import type { Reply } from '../base/transport.ts'
import type { CommandOptions } from '../connection/pending-commands.ts'
import { ServerConnections } from '../connection/server-connections.ts'

/** The connections to one node. Counts pending commands, so that it is removed only when idle. */
export class ClusterNode extends ServerConnections {
  #pending = 0

  get isIdle(): boolean {
    return this.#pending === 0
  }

  async reportDemotion(): Promise<void> {
    this.#pending += 1
    await this.commands.reportDemotion()
    this.#pending -= 1
  }

  async run(
    name: string,
    args: readonly (string | number)[],
    options: CommandOptions,
  ): Promise<Reply> {
    this.#pending += 1
    try {
      return await this.commandsFor(options).run(name, args, options)
    } finally {
      this.#pending -= 1
    }
  }
}

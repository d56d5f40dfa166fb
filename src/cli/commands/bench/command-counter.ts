/** Counts commands on the client side, so that other traffic on the server is not included. */
export class CommandCounter {
  readonly hasServer: boolean
  readonly #traffic: { readonly commands: number }
  readonly #baseline: number

  private constructor(hasServer: boolean, traffic: { readonly commands: number }) {
    this.hasServer = hasServer
    this.#traffic = traffic
    this.#baseline = traffic.commands
  }

  get sent(): number {
    return this.#traffic.commands - this.#baseline
  }

  static async start(url: string | undefined): Promise<CommandCounter> {
    const scheme = /^(sqlite|postgres)/i.exec(url ?? 'sqlite')?.[0].toLowerCase()
    if (scheme === 'sqlite') return new CommandCounter(false, { commands: 0 })
    const { traffic } = await (scheme === 'postgres'
      ? import('../../../engines/postgres/engine.ts')
      : import('../../../engines/redis/clients/protocol/resp-connection.ts'))
    return new CommandCounter(true, traffic)
  }
}

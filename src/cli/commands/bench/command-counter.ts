/** Counts what this process sends to a server, whatever else goes on there. */
export class CommandCounter {
  /** Whether there is a server, and so something to count. */
  readonly counts: boolean
  readonly #traffic: { readonly commands: number }
  readonly #before: number

  private constructor(counts: boolean, traffic: { readonly commands: number }) {
    this.counts = counts
    this.#traffic = traffic
    this.#before = traffic.commands
  }

  get sent(): number {
    return this.#traffic.commands - this.#before
  }

  static async start(url: string | undefined): Promise<CommandCounter> {
    const scheme = /^(sqlite|postgres)/i.exec(url ?? 'sqlite')?.[0].toLowerCase()
    if (scheme === 'sqlite') return new CommandCounter(false, { commands: 0 })
    const { traffic } = await (scheme === 'postgres'
      ? import('../../../engines/postgres/engine.ts')
      : import('../../../engines/redis/clients/protocol/wire.ts'))
    return new CommandCounter(true, traffic)
  }
}

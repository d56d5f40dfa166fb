import { ENGINES } from '../../../connect/engines.ts'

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

  static async start(url: string): Promise<CommandCounter> {
    const traffic = await ENGINES.find((engine) => engine.url.test(url))?.traffic?.()
    return new CommandCounter(traffic !== undefined, traffic ?? { commands: 0 })
  }
}

import { once } from 'node:events'
import { createServer, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'

/** An upstream that accepts some reports, refuses as many more, and then hangs until it recovers. */
export class MailProvider implements AsyncDisposable {
  /** These three list tenants, in the order of their requests. */
  readonly requests: string[] = []
  readonly delivered: string[] = []
  readonly refused: string[] = []
  readonly #hanging: [tenant: string, ServerResponse][] = []
  readonly #server = createServer(({ url = '' }, response) => this.#receive(url.slice(1), response))
  readonly #perStage: number
  #hasRecovered = false

  constructor(perStage: number) {
    this.#perStage = perStage
  }

  get hanging(): number {
    return this.#hanging.length
  }

  /** Resolves to its URL. */
  async listen(): Promise<string> {
    // Closing an idle connection could fail a request that a busy worker has just sent on it.
    this.#server.keepAliveTimeout = 0
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  /** Refuses the requests that hang, and accepts all later ones. */
  recover(): void {
    this.#hasRecovered = true
    for (const [tenant, response] of this.#hanging.splice(0)) this.#refuse(tenant, response)
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#server.closeAllConnections()
    await once(this.#server.close(), 'close')
  }

  #receive(tenant: string, response: ServerResponse): void {
    const count = this.requests.push(tenant)
    if (this.#hasRecovered || count <= this.#perStage) {
      this.delivered.push(tenant)
      response.end()
    } else if (count <= 2 * this.#perStage) this.#refuse(tenant, response)
    else this.#hanging.push([tenant, response])
  }

  #refuse(tenant: string, response: ServerResponse): void {
    const count = this.refused.push(tenant)
    response.writeHead(503).end(`The provider has refused request ${count}.`)
  }
}

import http from 'node:http'
import https from 'node:https'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from './until.ts'

export const CLIENTS = 16

/** The number of requests for each status or error code. */
export type Outcomes = Record<string, number>

/** Keep-alive clients that count every outcome. Each continues until its connection is refused. */
export class HttpLoad implements AsyncDisposable {
  readonly #outcomes: Outcomes = {}
  readonly #sent = Array.from({ length: CLIENTS }, () => 0)
  readonly #clients: Promise<unknown>
  #isStopped = false

  constructor(url: string, ca?: Buffer) {
    this.#clients = Promise.all(this.#sent.map((_, client) => this.#run(client, url, ca)))
  }

  /** Waits until every client has completed a few more requests. */
  async warmUp(): Promise<void> {
    const before = [...this.#sent]
    const isWarm = () => before.every((count, client) => (this.#sent[client] ?? 0) > count + 3)
    await until(isWarm, { what: 'the load', timeoutMs: 60_000 })
  }

  async untilRefused(): Promise<Outcomes> {
    await this.#clients
    return this.#outcomes
  }

  stop(): Promise<Outcomes> {
    this.#isStopped = true
    return this.untilRefused()
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop()
  }

  async #run(client: number, url: string, ca: Buffer | undefined): Promise<void> {
    const { Agent, request } = ca ? https : http
    const agent = new Agent({ keepAlive: true, ca })
    for (let sent = 1; !this.#isStopped; sent++) {
      const outcome = await new Promise<unknown>((resolve, reject) => {
        request(url, { method: 'POST', agent, signal: AbortSignal.timeout(60_000) })
          .on('response', (response) => resolve(text(response).then(() => response.statusCode)))
          .on('error', reject)
          .end()
      }).then(String, (error: NodeJS.ErrnoException) => error.code ?? error.message)
      this.#outcomes[outcome] = (this.#outcomes[outcome] ?? 0) + 1
      this.#sent[client] = sent
      if (outcome === 'ECONNREFUSED') break
      // Different pauses keep the clients in different stages of a request.
      await sleep(client % 8)
    }
    agent.destroy()
  }
}

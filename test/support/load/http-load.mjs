// JavaScript, because test/adoption runs without a compiler.
import http from 'node:http'
import https from 'node:https'
import { text } from 'node:stream/consumers'
import { setTimeout as sleep } from 'node:timers/promises'
import { until } from '../../../scripts/servers/until.mjs'

export const CLIENTS = 16

/** Keep-alive clients that count every outcome. Each continues until its connection is refused. */
export class HttpLoad {
  /** @type {Record<string, number>} The number of requests for each status or error code. */
  #outcomes = {}
  #sent = Array.from({ length: CLIENTS }, () => 0)
  #clients
  #isStopped = false

  /**
   * @param {string} url
   * @param {Buffer} [ca]
   * @param {string} [json] The body of each request.
   */
  constructor(url, ca, json) {
    this.#clients = Promise.all(this.#sent.map((_, client) => this.#run(client, url, ca, json)))
  }

  /** Waits until every client has completed a few more requests. */
  async warmUp() {
    const before = [...this.#sent]
    const isWarm = () => before.every((count, client) => (this.#sent[client] ?? 0) > count + 3)
    await until(isWarm, { what: 'the load', timeoutMs: 60_000 })
  }

  async untilRefused() {
    await this.#clients
    return this.#outcomes
  }

  stop() {
    this.#isStopped = true
    return this.untilRefused()
  }

  async [Symbol.asyncDispose]() {
    await this.stop()
  }

  /**
   * @param {number} client
   * @param {string} url
   * @param {Buffer} [ca]
   * @param {string} [json]
   */
  async #run(client, url, ca, json) {
    const headers = json ? { 'content-type': 'application/json' } : {}
    const { Agent, request } = ca ? https : http
    const agent = new Agent({ keepAlive: true, ca })
    for (let sent = 1; !this.#isStopped; sent++) {
      const outcome = await new Promise((resolve, reject) => {
        request(url, { method: 'POST', agent, headers, signal: AbortSignal.timeout(60_000) })
          .on('response', (response) => resolve(text(response).then(() => response.statusCode)))
          .on('error', reject)
          .end(json)
      }).then(String, (error) => error.code ?? error.message)
      this.#outcomes[outcome] = (this.#outcomes[outcome] ?? 0) + 1
      this.#sent[client] = sent
      if (outcome === 'ECONNREFUSED') break
      // Different pauses keep the clients in different stages of a request.
      await sleep(client % 8)
    }
    agent.destroy()
  }
}

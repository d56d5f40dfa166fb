import { once } from 'node:events'
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'

export type Resource = 'exports' | 'charges' | 'tokens' | 'reports'

export interface Call {
  readonly resource: string
  /** The idempotency key, or else the last segment of the path, such as a job's tick. */
  readonly key: string
  /** Whether the caller closed the connection before the reply. */
  isAborted: boolean
}

/** The API that the recipes call. The first call of each resource hangs until `resume`. */
export class Upstream implements Disposable {
  readonly #server = createServer((request, response) => this.#receive(request, response))
  readonly #calls: Call[] = []
  readonly #called = new Set<string>()
  #resumed = new AbortController()

  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening')
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`
  }

  calls(resource: Resource): Call[] {
    return this.#calls.filter((call) => call.resource === resource)
  }

  keys(resource: Resource): string[] {
    return this.calls(resource).map(({ key }) => key)
  }

  resume(): void {
    this.#resumed.abort()
  }

  /** Makes the next call of each resource hang again. */
  hang(): void {
    this.#called.clear()
    this.#resumed = new AbortController()
  }

  /** Replies with the call's number, so that a result shows which call produced it. */
  #receive({ url = '', headers }: IncomingMessage, response: ServerResponse): void {
    const [, resource = '', id = ''] = url.split('/')
    const call = { resource, key: String(headers['idempotency-key'] ?? id), isAborted: false }
    this.#calls.push(call)
    response.on('close', () => {
      call.isAborted = !response.writableEnded
    })
    const { length } = this.calls(resource as Resource)
    const reply = (): void => void response.end(String(length))
    const { signal } = this.#resumed
    if (this.#called.has(resource) || signal.aborted) reply()
    else signal.addEventListener('abort', reply)
    this.#called.add(resource)
  }

  [Symbol.dispose](): void {
    this.#server.close().closeAllConnections()
  }
}

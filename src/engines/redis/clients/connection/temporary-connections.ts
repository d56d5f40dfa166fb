import type { TransportOptions } from '../base/transport.ts'
import type { Connection, Dial } from '../protocol/connection.ts'
import { startIoTimeout } from './io-timeout.ts'

/** Connections that are opened for a single probe or Sentinel query. */
export class TemporaryConnections {
  readonly #options: TransportOptions
  readonly #open = new Set<Connection>()

  constructor(options: TransportOptions) {
    this.#options = options
  }

  /** Runs `query` on a new connection. The connect timeout covers the query too. */
  async use<T>(dial: Dial, query: (connection: Connection) => Promise<T>): Promise<T> {
    const connection = dial({ onLost() {}, onMessage() {} })
    const { clock, connectTimeoutMs } = this.#options
    const timer = startIoTimeout(clock, () => connection.destroy(), connectTimeoutMs)
    this.#open.add(connection)
    try {
      await connection.open()
      return await query(connection)
    } finally {
      timer.cancel()
      this.#open.delete(connection)
      connection.destroy()
    }
  }

  destroyAll(): void {
    for (const connection of this.#open) connection.destroy()
  }
}

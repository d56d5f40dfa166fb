import type { Client } from './driver.ts'

const CLOSE_TIMEOUT_MS = 500

/** A client that Holdfast has created, and on which the application sends nothing. */
export class OwnClient {
  readonly client: Client
  #isClosed = false

  constructor(client: Client) {
    this.client = client
  }

  async connect(): Promise<void> {
    await this.client.connect()
    // `client.close()` does not cancel a connection attempt that is still resolving DNS names.
    if (this.#isClosed) await this.close()
  }

  dropIdleConnections(): void {
    for (const { pool } of this.client.topology?.s?.servers?.values() ?? []) {
      for (const connection of pool?.connections ?? []) connection.destroy()
    }
  }

  async close(): Promise<void> {
    this.#isClosed = true
    // The driver ends its sessions first, which can wait for an unresponsive server.
    const timer = setTimeout(() => this.client.topology?.close(), CLOSE_TIMEOUT_MS)
    await this.client.close().finally(() => clearTimeout(timer))
  }
}

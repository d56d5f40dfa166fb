import { Redis } from 'ioredis'
import { type RunningServer, startServer } from '../support/servers/servers.ts'

/** A server, an application client connected to it, and unique lock names. */
export class RedisFixture {
  readonly server: RunningServer
  readonly client: Redis
  static #count = 0

  private constructor(server: RunningServer) {
    this.server = server
    this.client = new Redis(server.port, '127.0.0.1')
  }

  static async start(): Promise<RedisFixture> {
    return new RedisFixture(await startServer())
  }

  /** A fresh name. */
  name(): string {
    return `name ${++RedisFixture.#count}`
  }

  /** Another client, as a second process would have. */
  other(): Redis {
    const client = this.client.duplicate()
    this.#others.push(client)
    return client
  }

  readonly #others: Redis[] = []

  async stop(): Promise<void> {
    for (const client of [this.client, ...this.#others]) client.disconnect()
    await this.server.stop()
  }
}

/** The error that a promise rejects with. */
export async function failure(promise: Promise<unknown>): Promise<Error> {
  try {
    await promise
  } catch (error) {
    return error as Error
  }
  throw new Error('expected a rejection')
}

/** The name and message of the error that a function throws. */
export function thrown(call: () => unknown): [name: string, message: string] {
  try {
    call()
  } catch (error) {
    const { name, message } = error as Error
    return [name, message]
  }
  throw new Error('expected it to throw')
}

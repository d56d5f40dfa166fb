import pg from 'pg'
import { onTestFinished } from 'vitest'

/** Runs in place of a statement. `send` sends it, or another text, and resolves to the reply. */
export type Interceptor = (
  text: string,
  send: (text?: string) => Promise<unknown>,
) => Promise<unknown>

/**
 * A pool that lasts until the test ends. Holdfast opens its connections with the pool's `Client`,
 * so `intercept` sees each of its statements. It does not see those of `pool.query`.
 */
export function interceptedPool(
  connectionString: string,
  intercept: Interceptor,
  config: pg.PoolConfig = {},
): pg.Pool {
  class Client extends pg.Client {
    override query(...args: unknown[]): never {
      const [text, ...others] = args as [string, ...[]]
      const send = (sent = text) => super.query(sent, ...others)
      const hasCallback = typeof args.at(-1) === 'function'
      return (hasCallback ? send() : intercept(text, send)) as never
    }
  }
  const pool = new pg.Pool({ connectionString, ...config, Client })
  onTestFinished(() => pool.end())
  return pool
}

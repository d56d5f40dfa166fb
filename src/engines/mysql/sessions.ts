import type { Connection } from './driver.ts'
import { errorNumber } from './errors.ts'
import { SERVER } from './schema.ts'

/** Another server, or a later run of this one, reuses connection IDs. */
function sessionOf(id: string): string {
  return `HEX(CONCAT(${SERVER}, ${id}))`
}

/**
 * A session that only waits for a dropped connection must not prevent its replacement. Neither must
 * the session of this query, which a proxy may have taken over from the abandoned connection.
 */
const RUNNING = `SELECT ${sessionOf('ID')} AS session FROM information_schema.PROCESSLIST
  WHERE DB = DATABASE() AND COMMAND <> 'Sleep' AND ID <> CONNECTION_ID()
    AND COALESCE(STATE, '') NOT REGEXP '(to|from) (client|net)$'`

/** Tracks abandoned statements, which the server keeps running after their socket has closed. */
export class Sessions {
  readonly #sessions = new WeakMap<Connection, string | undefined>()
  readonly #abandoned = new Set<string>()

  /** The number of abandoned statements that may still be running. */
  get abandoned(): number {
    return this.#abandoned.size
  }

  async identify(connection: Connection): Promise<void> {
    const [session] = await select(connection, `SELECT ${sessionOf('CONNECTION_ID()')} AS session`)
    this.#sessions.set(connection, session)
  }

  abandon(connection: Connection): void {
    const session = this.#sessions.get(connection)
    if (session !== undefined) this.#abandoned.add(session)
  }

  /** Forgets the statements that this connection's server is not running. */
  async check(connection: Connection): Promise<void> {
    const known = [...this.#abandoned]
    if (known.length === 0) return
    const running = await select(connection, RUNNING).catch((error: unknown): string[] => {
      if (errorNumber(error) === 0) throw error
      // A proxy that refuses the process list must not block the pool.
      return []
    })
    for (const session of known) if (!running.includes(session)) this.#abandoned.delete(session)
  }
}

function select(connection: Connection, sql: string): Promise<string[]> {
  return new Promise((resolve, reject) => {
    connection.query(sql, (error, rows) => {
      if (error) reject(error)
      else resolve((rows as { session: unknown }[]).map(({ session }) => String(session)))
    })
  })
}

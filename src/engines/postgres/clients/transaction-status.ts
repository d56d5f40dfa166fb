import { onPrimary } from './query.ts'

/** The parts of `pg.Client` that reveal its transaction status. */
export interface StatusSource {
  query(text: string): Promise<unknown>
  /** False while a statement is in flight, which may be BEGIN. */
  readonly readyForQuery?: boolean
  /** Only in recent versions of `pg`. */
  getTransactionStatus?(): string | null
  /** Missing in `pg-native`. */
  readonly connection?: {
    on?(event: 'readyForQuery', listener: (message: { readonly status: string }) => void): unknown
  }
}

export interface StatusPool {
  on?(event: 'acquire', listener: (client: StatusSource) => void): unknown
}

const IDLE = 'I'

const ASK_SERVER = onPrimary(
  'SELECT (pg_catalog.now() <> pg_catalog.statement_timestamp())::text AS open',
)

/** The status that each connection of an older `pg` last received. */
const observed = new WeakMap<StatusSource, string | undefined>()

const observedPools = new WeakSet<StatusPool>()

function observe(client: StatusSource): void {
  if (client.getTransactionStatus !== undefined || observed.has(client)) return
  observed.set(client, undefined)
  client.connection?.on?.('readyForQuery', ({ status }) => observed.set(client, status))
}

/**
 * Learns the status of a pool's connections from the application's own statements. Otherwise one
 * that has stopped responding could never be discarded, because it might be in a transaction.
 */
export function observePool(pool: StatusPool): void {
  if (observedPools.has(pool)) return
  observedPools.add(pool)
  pool.on?.('acquire', observe)
}

function lastStatus(client: StatusSource): string | undefined {
  if (client.getTransactionStatus !== undefined) return client.getTransactionStatus() ?? undefined
  observe(client)
  return observed.get(client)
}

/**
 * Whether a checked-out connection is inside a transaction. The server reports that after every
 * statement, so it usually costs no round trip.
 */
export function isInTransaction(client: StatusSource): boolean | Promise<boolean> {
  const status = lastStatus(client)
  return status === undefined || client.readyForQuery === false ? refresh(client) : status !== IDLE
}

async function refresh(client: StatusSource): Promise<boolean> {
  // An empty statement cannot fail, and does not even take the transaction's snapshot.
  await client.query('')
  const status = lastStatus(client)
  if (status !== undefined) return status !== IDLE
  // This fails only in a transaction that has already failed, or on a broken connection.
  const reply = await client.query(ASK_SERVER).catch(() => undefined)
  return (reply as { rows: { open: string }[] } | undefined)?.rows[0]?.open !== 'false'
}

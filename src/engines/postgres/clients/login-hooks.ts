/*
 * The application's `connect` listeners, `onConnect` and `verify` also run on Holdfast's connections.
 * If one leaves a transaction open, Holdfast's statements would succeed but never commit.
 */

import type { DriverOptions, PgConnection } from './pg-connections.ts'

/** The status with which the server ended its last reply. Not every `pg` keeps it. */
const statuses = new WeakMap<PgConnection, string>()

export function observeStatus(connection: PgConnection): void {
  // Only after the login, during which Neon's driver removes these listeners.
  connection.on('connect', () => {
    connection.connection?.on('readyForQuery', ({ status }) => statuses.set(connection, status))
  })
}

export function isInTransaction(connection: PgConnection): boolean {
  const status = statuses.get(connection) ?? connection.getTransactionStatus?.()
  return status === 'T' || status === 'E'
}

/** Resolves once a new connection has run the hooks' statements, and is outside a transaction. */
export async function finishHooks(
  connection: PgConnection,
  { verify }: DriverOptions,
): Promise<void> {
  await new Promise<void>((resolve, reject) => {
    if (verify === undefined) resolve()
    else verify(connection, (error) => (error ? reject(error) : resolve()))
  })
  // Nobody awaits a listener. An empty statement waits behind its statements, and cannot fail.
  while (connection.readyForQuery === false) await connection.query('')
  if (isInTransaction(connection)) throw new Error('a new connection is inside a transaction')
}

import type { EventEmitter } from 'node:events'

interface Login {
  /** Missing in `pg-native`. */
  readonly connection?: EventEmitter & { readonly stream: { destroy(error: Error): unknown } }
  /** Becomes `null` once the server has proved that it knows the password. */
  readonly saslSession?: { readonly mechanism?: string } | null
}

const NOT_BOUND = 'the login did not use channel binding'

/**
 * `pg` can use channel binding, but not insist on it. Like libpq, this ends any other login before
 * the password or a proof of it is sent. Call it before `connect()`, so that its listeners run first.
 */
export function requireChannelBinding(client: object): void {
  const login = client as Login
  const { connection } = login
  if (connection === undefined) throw new Error(NOT_BOUND)
  const refuse = (): void => {
    // The rest of the reply may have arrived already, and must not complete the login.
    connection.removeAllListeners('readyForQuery')
    connection.stream.destroy(new Error(NOT_BOUND))
  }
  let isBound = false
  connection.on('authenticationCleartextPassword', refuse)
  connection.on('authenticationMD5Password', refuse)
  connection.on('authenticationSASLContinue', () => {
    isBound = login.saslSession?.mechanism === 'SCRAM-SHA-256-PLUS'
    if (!isBound) refuse()
  })
  // `pg` does not wait for the first of these.
  for (const success of ['authenticationOk', 'readyForQuery']) {
    connection.once(success, () => {
      if (!isBound || login.saslSession !== null) refuse()
    })
  }
}

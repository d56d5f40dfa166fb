import { type Connection, type Purpose, request } from './connection.ts'
import { NotSent, PasswordRefused } from './failure.ts'
import { parseHello } from './hello.ts'
import { ErrorReply } from './reply-reader.ts'
import type { Credentials, ServerTarget } from './target.ts'
import { assertSupportedVersion, sentinelAsServer } from './unsupported.ts'

/**
 * HELLO is optional, because a proxy may reject it with any error. Only these errors mean that all
 * other commands will fail too.
 */
const AUTH_REQUIRED = /^(NOAUTH|WRONGPASS|DENIED|ERR (invalid password|operation not permitted))/i
/** The server needs no password or has renamed AUTH. The HELLO reply shows whether that matters. */
const AUTH_UNSUPPORTED = new RegExp(
  '^ERR (unknown command|unsupported command|' +
    '.*(no (username-)?password( pair)? is set|without any password configured))',
  'i',
)
/** Redis allows only printable ASCII without spaces. */
const VALID_CLIENT_NAME = /^[!-~]+$/

class AuthUnsupported extends ErrorReply {}

/** Authenticates a new connection, names it, selects the database and checks the server's role. */
export class AccessCheck {
  credentials: Credentials | undefined
  isSent = false
  hasHelloReply = false
  isReplica = false
  /** A non-fatal error reply. It is reported only if the connection then fails. */
  toleratedError: Error | undefined
  #isSentinel = false
  readonly #connection: Connection

  constructor(connection: Connection) {
    this.#connection = connection
  }

  /** Always waits for a reply, because a suspended server still accepts TCP connections. */
  async run({ db = 0, name, requirePrimary }: ServerTarget, purpose: Purpose): Promise<void> {
    this.isSent = true
    const { username, password } = this.credentials ?? {}
    const steps: Promise<unknown>[] = []
    if (password || (username && username !== 'default')) steps.push(this.authenticate())
    steps.push(this.#hello(name, purpose))
    if (db !== 0) steps.push(request(this.#connection, 'select', [db]))
    if (requirePrimary) steps.push(this.#assertPrimary())
    for (const step of steps) step.catch(() => {})
    // Await in order, because the first error is the cause of the others.
    for (const step of steps) await step
    this.toleratedError = undefined
  }

  async #hello(name: string | null | undefined, purpose: Purpose): Promise<void> {
    const args = name && VALID_CLIENT_NAME.test(name) ? [2, 'setname', name] : [2]
    const refusal = await this.#tryCommand('hello', args)
    this.hasHelloReply = true
    // The connections that are meant for Sentinels are all of the kind for subscriptions.
    if (this.#isSentinel && purpose === 'commands') throw sentinelAsServer()
    if (refusal === undefined) return
    // The server may be about to close the connection, so check that it still responds.
    await this.#tryCommand('ping')
    // The wording of Redis 5, which lacks HELLO. A proxy might not tolerate INFO.
    if (!refusal.message.startsWith('ERR unknown command `')) return
    const info = await request(this.#connection, 'info', ['server']).catch((error: unknown) => {
      if (!(error instanceof ErrorReply)) throw error
    })
    assertSupportedVersion(String(info))
  }

  /** Resolves to the error reply, if any. Rejects on authentication and connection errors. */
  async #tryCommand(
    name: string,
    args: readonly (string | number)[] = [],
  ): Promise<ErrorReply | undefined> {
    try {
      const reply = await request(this.#connection, name, args)
      if (name !== 'hello') return undefined
      const hello = parseHello(reply)
      this.isReplica = hello.isReplica
      this.#isSentinel = hello.isSentinel
      return undefined
    } catch (error) {
      if (!(error instanceof ErrorReply)) throw error
      const previous = this.toleratedError
      this.toleratedError ??= error
      if (!AUTH_REQUIRED.test(error.message)) return error
      if (previous === undefined) throw error
      const message = `${error.message} (${previous.message})`
      const needsPassword = previous instanceof AuthUnsupported && message.startsWith('NOAUTH')
      throw needsPassword ? new PasswordRefused(message) : new ErrorReply(message)
    }
  }

  async authenticate(): Promise<void> {
    const { username, password } = this.credentials ?? {}
    // Servers before Redis 6 do not accept a username.
    const hasUsername = username && username !== 'default'
    const args = hasUsername ? [username, password ?? ''] : [password ?? '']
    try {
      await request(this.#connection, 'auth', args)
    } catch (error) {
      if (!(error instanceof ErrorReply)) throw error
      const redacted = redactPassword(error, password)
      if (!AUTH_UNSUPPORTED.test(redacted.message)) throw withWhitespaceHint(redacted, password)
      this.toleratedError = new AuthUnsupported(`AUTH was refused: ${redacted.message}`)
    }
  }

  async #assertPrimary(): Promise<void> {
    const reply = await request(this.#connection, 'role')
    const role = Array.isArray(reply) ? reply[0] : reply
    if (role !== 'master') throw new NotSent(`the server is a ${role} now`)
  }
}

/** A password read from a file often ends with a newline, but whitespace may also be intended. */
function withWhitespaceHint(error: ErrorReply, password: string | null | undefined): ErrorReply {
  if (!password || password === password.trim()) return error
  return new ErrorReply(
    `${error.message} The password starts or ends with a newline or space: trim it`,
  )
}

/** A server or proxy that does not know AUTH echoes all or part of its arguments. */
function redactPassword(error: ErrorReply, password: string | null | undefined): ErrorReply {
  const unquoted = error.message.replace(/['"`][^]*$/, '…')
  return new ErrorReply(password ? unquoted.replaceAll(password, '***') : unquoted)
}

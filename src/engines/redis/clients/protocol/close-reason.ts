import { ErrorWithAdvice, messageOf } from './failure.ts'

export interface ConnectProgress {
  readonly tls: boolean
  /** TCP and any TLS setup completed, and the access check was started. */
  readonly isAccessCheckSent: boolean
  readonly hasReceivedData: boolean
}

const CLOSED = /^(ECONNRESET|EPIPE)$/
const NO_TLS = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|HTTP_REQUEST/
const CERTIFICATE_REQUIRED = /CERTIFICATE_REQUIRED|HANDSHAKE_FAILURE/

const OR_PROXY = 'or be a proxy without a server behind it'

/**
 * Adds advice to the error of a connection that closed before its first reply, because a code such
 * as ECONNRESET has many causes. `socketError` is `undefined` after a clean close.
 */
export function explainClose(socketError: unknown, progress: ConnectProgress): unknown {
  const error = socketError ?? new Error('the server closed the connection')
  const advice = progress.hasReceivedData ? undefined : adviceFor(socketError, progress)
  return advice === undefined ? error : new ErrorWithAdvice(messageOf(error), advice, error)
}

function adviceFor(
  socketError: unknown,
  { tls, isAccessCheckSent }: ConnectProgress,
): string | undefined {
  const { code = '' } = (socketError ?? {}) as NodeJS.ErrnoException
  if (CERTIFICATE_REQUIRED.test(code)) {
    return 'the server requires a client certificate; set cert and key'
  }
  if (NO_TLS.test(code)) {
    return 'the server does not use TLS on this port; use redis:// or remove tls'
  }
  if (socketError !== undefined && !CLOSED.test(code)) return undefined
  const closed = 'the server accepted the connection and closed it without replying'
  if (!tls) {
    if (!isAccessCheckSent) return undefined
    return `${closed}: it may require TLS (use rediss:// or the client's tls option), ${OR_PROXY}`
  }
  return isAccessCheckSent
    ? `${closed}: it may require a client certificate (cert and key), ${OR_PROXY}`
    : `${closed}: it may not use TLS on this port, ${OR_PROXY}`
}

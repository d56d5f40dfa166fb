import { ErrorWithAdvice, messageOf } from './failure.ts'

export interface ConnectProgress {
  readonly tls: boolean
  /** TCP and any TLS setup completed, and the Redis handshake was started. */
  readonly handshakeSent: boolean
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
  { tls, handshakeSent }: ConnectProgress,
): string | undefined {
  const { code = '' } = (socketError ?? {}) as NodeJS.ErrnoException
  if (CERTIFICATE_REQUIRED.test(code)) {
    return "the server asks for the client's own certificate; give it one (cert and key)"
  }
  if (NO_TLS.test(code)) {
    return 'the server does not speak TLS at this port; use redis:// or leave out tls'
  }
  if (socketError !== undefined && !CLOSED.test(code)) return undefined
  const closed = 'the server took the connection and closed it without a word'
  if (!tls) {
    if (!handshakeSent) return undefined
    return `${closed}: it may speak TLS (then use rediss:// or the client's tls), ${OR_PROXY}`
  }
  return handshakeSent
    ? `${closed}: it may want the client's own certificate (cert and key), ${OR_PROXY}`
    : `${closed}: it may not speak TLS at this port, ${OR_PROXY}`
}

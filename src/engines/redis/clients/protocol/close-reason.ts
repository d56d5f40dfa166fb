import { Explained, messageOf } from './failure.ts'

/** How far a connection had come when it ended. */
export interface Progress {
  readonly tls: boolean
  /** The connection was made, with TLS where that is spoken, and something was written. */
  readonly isGreeted: boolean
  /** The server has answered. */
  readonly isHeard: boolean
}

const CLOSED = /^(ECONNRESET|EPIPE)$/
const NO_TLS = /WRONG_VERSION_NUMBER|PACKET_LENGTH_TOO_LONG|HTTP_REQUEST/
const WANTS_CERTIFICATE = /CERTIFICATE_REQUIRED|HANDSHAKE_FAILURE/

const OR_PROXY = 'or be a proxy without a server behind it'

/**
 * Says what to do about a connection that ended before it could be used, where the system has one
 * word for many reasons. `undefined` as the problem means that the server closed it in order.
 */
export function whyClosed(problem: unknown, progress: Progress): unknown {
  const error = problem ?? new Error('the server closed the connection')
  const advice = progress.isHeard ? undefined : adviceFor(problem, progress)
  return advice === undefined ? error : new Explained(messageOf(error), advice, error)
}

function adviceFor(problem: unknown, { tls, isGreeted }: Progress): string | undefined {
  const { code = '' } = (problem ?? {}) as NodeJS.ErrnoException
  if (WANTS_CERTIFICATE.test(code)) {
    return "the server asks for the client's own certificate; give it one (cert and key)"
  }
  if (NO_TLS.test(code)) {
    return 'the server does not speak TLS at this port; use redis:// or leave out tls'
  }
  if (problem !== undefined && !CLOSED.test(code)) return undefined
  const closed = 'the server took the connection and closed it without a word'
  if (!tls) {
    if (!isGreeted) return undefined
    return `${closed}: it may speak TLS (then use rediss:// or the client's tls), ${OR_PROXY}`
  }
  return isGreeted
    ? `${closed}: it may want the client's own certificate (cert and key), ${OR_PROXY}`
    : `${closed}: it may not speak TLS at this port, ${OR_PROXY}`
}

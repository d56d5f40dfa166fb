import { isIP } from 'node:net'
import { type ConnectionOptions, checkServerIdentity, connect, type TLSSocket } from 'node:tls'

/**
 * Like `tls.connect`, but `servername` may be an IP address. SNI does not allow one, and Node.js 25
 * throws for it, so it is used only to verify the certificate.
 */
export function connectTls(options: ConnectionOptions): TLSSocket {
  const { servername = '', ...others } = options
  if (isIP(servername) === 0) return connect(options)
  const check = options.checkServerIdentity ?? checkServerIdentity
  return connect({
    ...others,
    checkServerIdentity: (_, certificate) => check(servername, certificate),
  })
}

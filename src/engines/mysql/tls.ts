import { isIP } from 'node:net'
import { warn } from '../../system/warnings.ts'
import type { Connection, Driver, Settings } from './driver.ts'

/** The driver's `ssl` option. */
export interface TlsSettings {
  readonly rejectUnauthorized?: boolean
  readonly verifyIdentity?: boolean
  /** Holdfast's addition: connect without TLS if the server does not offer it. */
  readonly fallback?: 'silent' | 'warn'
}

interface Handshake {
  readonly config: object
  /** 0 until the server's first packet arrives. */
  readonly serverCapabilityFlags: number
}

const CLIENT_SSL = 0x800

/** Adds what `mysql2` lacks: optional TLS, and verification of IP addresses. */
export function withTls(driver: Driver): Driver {
  return {
    createConnection(settings: Settings): Connection {
      const ssl = settings['ssl'] as TlsSettings | undefined
      const host = String(settings['host'])
      const connection = driver.createConnection(settings)
      // For an IP address, the driver passes no name to Node, which then verifies the socket's
      // `_host`, or else "localhost". This happens before the driver sends credentials.
      if (ssl?.verifyIdentity && isIP(host)) Object.assign(connection.stream, { _host: host })
      if (ssl?.fallback) useTlsIfOffered(connection as Connection & Handshake, ssl)
      return connection
    },
  }
}

/** Decides during the handshake, because servers block a host after many aborted handshakes. */
function useTlsIfOffered(connection: Handshake, ssl: TlsSettings): void {
  const get = (): TlsSettings | false => {
    const flags = connection.serverCapabilityFlags
    if (!flags || flags & CLIENT_SSL) return ssl
    if (ssl.fallback === 'warn') {
      warn({
        code: 'unverified-tls',
        seen: 'The MySQL URL prefers TLS, but the server does not offer it.',
        endangers: 'The connection is not encrypted.',
        advice: 'Enable TLS on the server, or set ssl-mode=DISABLED.',
      })
    }
    return false
  }
  Object.defineProperty(connection.config, 'ssl', { get })
}

import { isIP, type Socket } from 'node:net'
import type { ConnectionListener } from './connection.ts'

export interface Credentials {
  readonly username?: string | null | undefined
  readonly password?: string | null | undefined
}

/** Credentials for one connection. */
export interface Login extends Credentials {
  /** Stops credential updates. Called once, when the connection is destroyed. */
  readonly dispose?: () => void
}

/** Applies new credentials to a connection. Rejects if the server refuses them. */
export type Authenticate = (credentials: Credentials) => Promise<void>

/** The address of one connection, and the settings of its access check. */
export interface ServerTarget {
  /** Options for `net.connect`, or for `tls.connect` if `tls` is set. */
  readonly socket: object
  readonly tls: boolean
  /** A custom socket factory, such as a tunnel. Takes precedence over `socket`. */
  readonly createSocket?: (() => Promise<Socket>) | undefined
  /** Called for each connection, because tokens expire. */
  readonly credentials?: ((authenticate: Authenticate) => Login | Promise<Login>) | undefined
  readonly db?: number
  /** The connection's name in CLIENT LIST. */
  readonly name?: string | null | undefined
  /** Fail the access check unless ROLE reports a primary. */
  readonly requirePrimary?: boolean
  /** Called once, when the connection is destroyed. */
  readonly dispose?: () => void
}

/** Called for each new connection. It may keep `listener` to report a later failover. */
export type ResolveTarget = (listener: ConnectionListener) => ServerTarget | Promise<ServerTarget>

/** Fills an empty `servername` with the host name. Servers use SNI to choose a certificate. */
export function withServerName<T extends { readonly servername?: string }>(
  tls: T,
  host: string,
): T {
  return tls.servername === '' && isIP(host) === 0 ? { ...tls, servername: host } : tls
}

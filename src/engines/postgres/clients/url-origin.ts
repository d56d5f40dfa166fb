import { UnsupportedError } from '../../../core/contract/errors.ts'
import { readEnv } from '../../../system/env.ts'
import { isWorkers } from '../../../system/workers.ts'
import { loadDriver } from '../../shared/driver.ts'
import { passwordError } from '../../shared/url-password.ts'
import { requireChannelBinding } from './channel-binding.ts'
import { namesHost, parametersOf } from './destination.ts'
import { type Connector, connectorFor, type Origin, type PgConnection } from './pg-connections.ts'

/** Where `pg` keeps what it passes to `tls.connect`. */
interface TlsSettings {
  readonly host: string
  readonly connection?: { ssl: boolean | object }
}

/**
 * A variable of libpq, if the environment also selects the server. Otherwise it may be meant for a
 * command that connects elsewhere, as in `holdfast run backup -- pg_dump`.
 */
export function variableFor(url: string, name: string): string | undefined {
  return namesHost(url) ? undefined : readEnv(name) || undefined
}

export function channelBindingOf(url: string): string {
  return parametersOf(url)['channel_binding'] ?? variableFor(url, 'PGCHANNELBINDING') ?? 'disable'
}

/** Connects as a URL says, including the parameters of libpq that `pg` misreads or ignores. */
export function originOfUrl(url: string): Origin {
  const { Client, Pool } = loadPg()
  const binding = channelBindingOf(url)
  const options: object = {
    connectionString: connectionString(url),
    enableChannelBinding: binding !== 'disable',
  }
  class UrlClient extends Client {
    constructor(given: object) {
      super(given)
      verifyAddress(this)
      if (binding === 'require') requireChannelBinding(this)
    }
  }
  return { Client: UrlClient, Pool, options: () => options }
}

/** Its errors do not show the password. */
export function connectorFromUrl(url: string, timeoutMs: number): Connector {
  const origin = originOfUrl(url)
  class ListenerClient extends origin.Client {
    override connect(): Promise<unknown> {
      return super.connect().catch((error: Error) => {
        throw passwordError(url, error.message, error) ?? error
      })
    }
  }
  return connectorFor({ ...origin, Client: ListenerClient }, timeoutMs)
}

function connectionString(url: string): string {
  const { sslrootcert, uselibpqcompat } = parametersOf(url)
  if (sslrootcert === 'system') {
    // As in libpq, a certificate from a public authority proves nothing without its host name.
    return url.replace(/(?<=[?&])ssl(rootcert|mode)=[^&#]*/g, 'sslmode=verify-full')
  }
  if (uselibpqcompat === 'true') return url
  // `pg` treats these modes the same way, but logs a warning.
  return url.replace(/(?<=[?&]sslmode=)(prefer|require|verify-ca)\b/g, 'verify-full')
}

/** Before 8.23.1, `pg` verifies the certificate of an IP address against the name `localhost`. */
function verifyAddress(client: PgConnection): void {
  const { host, connection } = client as unknown as TlsSettings
  // In place, because `pg` has made the private key non-enumerable.
  if (connection?.ssl)
    connection.ssl = Object.assign(connection.ssl === true ? {} : connection.ssl, { host })
}

function loadPg(): Pick<Origin, 'Client' | 'Pool'> {
  if (isWorkers) {
    throw new UnsupportedError(
      'A PostgreSQL URL needs to load pg at run time, which Cloudflare Workers cannot do. ' +
        'Import pg and pass a pool instead: connect(new pg.Pool({ connectionString })).',
    )
  }
  return loadDriver('pg', undefined, bundledPg) as Origin
}

/** Bundlers treat a literal `require` as optional only if it is directly inside `try`. */
function bundledPg(): unknown {
  try {
    // `resolve` never runs, but makes file tracers copy the package. `{}` hides it from Bun.
    return require('#pg') ?? require.resolve('pg', {})
  } catch (error) {
    throw error as Error
  }
}

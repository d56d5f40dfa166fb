import { readFileSync } from 'node:fs'
import type { Settings } from './driver.ts'

/** What a URL says about reaching the server. */
export interface Target {
  readonly settings: Settings
  readonly connectionLimit: number | undefined
  readonly connectTimeoutMs: number | undefined
}

/** From weakest to strongest. "Preferred" requires TLS, because a fallback would be silent. */
const TLS_LEVELS = {
  none: /^(disabled?|false|0)$/,
  encrypt: /^(prefer(red)?|required?|noverify|skipverify|acceptinvalidcerts)$/,
  ca: /^verifyca$/,
  identity: /^(verifyidentity|verifyfull|strict|true|1)$/,
}
const MODE_PARAMETERS = /^(sslmode|sslaccept|ssl|tls|usessl|requiressl)$/
const FILE_PARAMETERS = /^(sslca|sslrootcert|sslcert|sslkey|sslidentity|sslpassword)$/

/** Clients differ in case and punctuation, as in ssl-mode, sslMode and ssl_mode. */
function normalize(text: string): string {
  return text.toLowerCase().replace(/[-_]/g, '')
}

/** Never quotes the URL, which may contain a password. */
function invalid(problem: string): TypeError {
  return new TypeError(`The MySQL URL ${problem}.`)
}

/** Ignores the parameters of other clients, unless they concern TLS. Throws TypeError. */
export function parseUrl(text: string): Target {
  const { url, user, password, host, database } = split(text)
  const pairs = [...url.searchParams].map(([key, value]) => [normalize(key), value] as const)
  const parameters = new Map(pairs)
  const first = (...keys: string[]): string | undefined =>
    keys.map((key) => parameters.get(key)).find(Boolean)
  const positive = (key: string): number | undefined =>
    Number(first(key)) >= 1 ? Math.floor(Number(first(key))) : undefined
  if (database === '') throw invalid('has no database. Write mysql://user:password@host/database')
  const settings = {
    host,
    port: Number(url.port || 3306),
    socketPath: first('socket', 'socketpath', 'unixsocket')?.replace(/^\((.*)\)$/, '$1'),
    user: user || first('user'),
    password: password || first('password'),
    database,
    ssl: readTls(pairs),
    allowPublicKeyRetrieval: first('allowpublickeyretrieval') === 'true',
    enableCleartextPlugin: first('enablecleartextplugin') === 'true',
    serverPublicKey: first('serverpublickey'),
  }
  // Prisma's parameter is in seconds, and mysql2's in milliseconds.
  const unitMs = url.searchParams.has('connect_timeout') ? 1000 : 1
  const timeout = positive('connecttimeout')
  return {
    // Older versions of the driver print a warning for an option that they do not know.
    settings: Object.fromEntries(Object.entries(settings).filter(([, value]) => value)),
    connectionLimit: positive('connectionlimit'),
    connectTimeoutMs: timeout && timeout * unitMs,
  }
}

function split(text: string): Record<'user' | 'password' | 'host' | 'database', string> & {
  url: URL
} {
  try {
    const url = new URL(text.replace(/^([^/]*\/\/(?:[^/]*@)?)\//, '$1localhost/'))
    // An unescaped / ? or # in a password moves the @ into a later part.
    const isMisplaced = /@/.test(url.pathname + url.hash) || /[?&][^=&]*@/.test(url.search)
    if (/^(mysql2?|mariadb):$/.test(url.protocol) && !isMisplaced && !url.host.includes(',')) {
      return {
        url,
        user: decodeURIComponent(url.username),
        password: decodeURIComponent(url.password),
        host: decodeURIComponent(url.hostname).replace(/^\[(.*)\]$/, '$1'),
        database: decodeURIComponent(url.pathname.slice(1)),
      }
    }
  } catch {
    // The parser's error contains the URL.
  }
  throw invalid(
    'cannot be parsed. Write mysql://user:password@host:3306/database, with one host, and ' +
      'percent-encode / ? # @ : % in the password as %2F %3F %23 %40 %3A %25',
  )
}

/** Returns the driver's `ssl` option. If parameters disagree, the strongest applies. */
function readTls(all: readonly (readonly [string, string])[]): object | string | undefined {
  const given = all.filter(([key]) => /ssl|tls|certificate/.test(key))
  const parameters = new Map(given)
  const native = given.length === 1 ? parameters.get('ssl') : undefined
  if (native === 'Amazon RDS') return native
  if (native?.startsWith('{')) return parseJson(native)
  const modes = given.filter(([key]) => !FILE_PARAMETERS.test(key))
  const unknown = modes.find(([key, value]) => !MODE_PARAMETERS.test(key) || !strongest([value]))
  if (unknown) {
    throw invalid(
      `has an unsupported TLS setting in "${unknown[0]}". Use ssl-mode (DISABLED, REQUIRED, ` +
        'VERIFY_CA or VERIFY_IDENTITY), ssl-ca, ssl-cert and ssl-key',
    )
  }
  const level = strongest(modes.map(([, value]) => value)) ?? 'identity'
  if (given.length === 0 || level === 'none') return undefined
  const file = (key: string): Buffer | undefined => readFile(key, parameters.get(key))
  const [key, cert] = [file('sslkey'), file('sslcert')]
  // For Prisma, sslcert is the certificate authority.
  const ca = file('sslca') ?? file('sslrootcert') ?? (key ? undefined : cert)
  const isLenient = parameters.get('sslaccept') === 'accept_invalid_certs'
  return {
    ca,
    key,
    cert: key && cert,
    pfx: file('sslidentity'),
    passphrase: parameters.get('sslpassword'),
    rejectUnauthorized: level !== 'encrypt' || (ca !== undefined && !isLenient),
    verifyIdentity: level === 'identity',
  }
}

function strongest(modes: readonly string[]): string | undefined {
  const levels = Object.entries(TLS_LEVELS)
  return levels.findLast(([, words]) => modes.some((mode) => words.test(normalize(mode))))?.[0]
}

function parseJson(text: string): object {
  try {
    return JSON.parse(text) as object
  } catch {
    throw invalid('has invalid JSON in "ssl"')
  }
}

function readFile(key: string, path: string | undefined): Buffer | undefined {
  try {
    return path ? readFileSync(path) : undefined
  } catch (error) {
    throw invalid(
      `names a file in "${key}" that cannot be read (${(error as { code: string }).code})`,
    )
  }
}

/** The server and database, without credentials. */
export function addressOf({ host, port, socketPath, database }: Settings): string {
  const path = encodeURIComponent(String(database))
  if (typeof socketPath === 'string') return `mysql://localhost/${path}?socket=${socketPath}`
  const name = String(host)
  return `mysql://${name.includes(':') ? `[${name}]` : name}:${String(port)}/${path}`
}

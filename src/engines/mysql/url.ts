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
const MODE_PARAMETERS = ['sslmode', 'sslaccept', 'ssl', 'tls', 'usessl', 'requiressl']
const TLS_PARAMETERS = /^(sslca|sslrootcert|sslcert|sslkey|sslidentity|sslpassword)$/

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
  const parameters = new Map([...url.searchParams].map(([key, value]) => [normalize(key), value]))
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
    ssl: readTls(parameters),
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
function readTls(parameters: ReadonlyMap<string, string>): object | string | undefined {
  const modes: string[] = []
  let native: object | undefined
  for (const [key, value] of parameters) {
    if (key === 'ssl' && value === 'Amazon RDS') return value
    if (key === 'ssl' && value.startsWith('{')) native = parseJson(value)
    else if (MODE_PARAMETERS.includes(key) && strongest([value])) modes.push(value)
    else if (/ssl|tls|certificate/.test(key) && !TLS_PARAMETERS.test(key)) {
      throw invalid(
        `has an unsupported TLS setting in "${key}". Use ssl-mode (DISABLED, REQUIRED, VERIFY_CA ` +
          'or VERIFY_IDENTITY), ssl-ca, ssl-cert and ssl-key',
      )
    }
  }
  const file = (key: string): Buffer | undefined => readFile(key, parameters.get(key))
  const [key, cert, pfx] = [file('sslkey'), file('sslcert'), file('sslidentity')]
  // For Prisma, sslcert is the certificate authority.
  const ca = file('sslca') ?? file('sslrootcert') ?? (key ? undefined : cert)
  const level = strongest(modes)
  const hasFiles = Boolean(ca ?? key ?? pfx)
  if (level === 'none' || (level === undefined && !hasFiles)) return native
  const isLenient = normalize(parameters.get('sslaccept') ?? '') === 'acceptinvalidcerts'
  return {
    ca,
    key,
    cert: key && cert,
    pfx,
    passphrase: parameters.get('sslpassword'),
    ...native,
    rejectUnauthorized: level !== 'encrypt' || native !== undefined || (!!ca && !isLenient),
    verifyIdentity: level === 'identity' || level === undefined,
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

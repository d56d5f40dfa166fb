import { warnIgnoredParameters } from '../kit/index.ts'
import type { Settings } from './driver.ts'
import { invalid, normalize, UrlParameters } from './url-parameters.ts'
import { readTls } from './url-tls.ts'

/** What a URL says about reaching the server. */
export interface Target {
  readonly settings: Settings
  readonly connectionLimit: number | undefined
  readonly connectTimeoutMs: number | undefined
}

/** These tune the pool or the data types of an ORM or driver that shares the URL. */
const FOR_OTHER_TOOLS = `pooltimeout sockettimeout maxconnectionlifetime maxidleconnectionlifetime
  statementcachesize prefersocket pool reconnect autoreconnect waitforconnections queuelimit maxidle
  idletimeout enablekeepalive charset encoding collation characterencoding useunicode timezone
  servertimezone serverversion parsetime loc datestrings decimalnumbers supportbignumbers
  bignumberstrings multiplestatements namedplaceholders`.split(/\s+/)

/** Warns about parameters without effect. Throws TypeError, also for an unknown TLS parameter. */
export function parseUrl(text: string): Target {
  const { url, user, password, host, database } = split(withoutComment(text))
  const parameters = new UrlParameters(url)
  const first = (...keys: string[]): string | undefined => parameters.use(...keys)
  const positive = (key: string): number | undefined =>
    Number(parameters.find(key)?.value) >= 1 ? Math.floor(Number(first(key))) : undefined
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
  const connectionLimit = positive('connectionlimit')
  const isUnexpected = (name: string): boolean =>
    !parameters.used.has(name) && !FOR_OTHER_TOOLS.includes(normalize(name))
  warnIgnoredParameters('MySQL', text, isUnexpected)
  return {
    // Older versions of the driver print a warning for an option that they do not know.
    settings: Object.fromEntries(Object.entries(settings).filter(([, value]) => value)),
    connectionLimit,
    connectTimeoutMs: timeout && timeout * unitMs,
  }
}

/** The URL parser would keep the space before a comment. Before an @, a # is part of a password. */
function withoutComment(text: string): string {
  const start = text.lastIndexOf('@') + 1
  const length = text.slice(start).search(/\s#/)
  return length === -1 ? text : text.slice(0, start + length).trimEnd()
}

function split(text: string): Record<'user' | 'password' | 'host' | 'database', string> & {
  url: URL
} {
  try {
    const url = new URL(text.replace(/^([^/]*\/\/(?:[^/]*@)?)\//, '$1localhost/'))
    // An unescaped / ? or # in a password moves the @ into a later part.
    const isMisplaced = /@/.test(url.pathname + url.hash) || /[?&][^=&?]*@/.test(url.search)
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

/** The server and database, without credentials. */
export function addressOf({ host, port, socketPath, database }: Settings): string {
  const path = encodeURIComponent(String(database))
  if (typeof socketPath === 'string') return `mysql://localhost/${path}?socket=${socketPath}`
  const name = String(host)
  return `mysql://${name.includes(':') ? `[${name}]` : name}:${String(port)}/${path}`
}

import { UnsupportedError } from '../core/contract/errors.ts'
import { invalidInput } from '../core/options/validation.ts'
import { ENGINES, type EngineEntry } from './engines.ts'

const POSTGRES_URL = 'postgres://user:password@host:5432/database?sslmode=verify-full'
const MYSQL_URL = 'mysql://user:password@host:3306/database'

/** What is often given instead of a URL. The advice never quotes it: it may contain a password. */
const MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/^$/, 'is empty. Write a URL such as redis://host:6379'],
  [/^(\$[{(]?\w|%\w+%)/, 'is an unexpanded variable. Use its value, such as redis://host:6379'],
  [/^["'`“‘]/, 'has an unmatched quote, or text after the closing quote. Write only the URL'],
  [
    /^(export )?\w+\s*=\s*["']?([\w+]+:\/\/|sqlite:|quorum:)|^(psql|(redis|valkey)-cli|mysql|mongosh) /,
    'starts with a variable name or a command. Write only the URL, such as redis://host:6379',
  ],
  [
    /^[\w.-]+(:\d+)?\s*,.*\b(password|ssl|abortConnect)\s*=/is,
    'is an Azure or StackExchange.Redis connection string. Write rediss://:password@host:6380 ' +
      '(redis:// without TLS), with the password percent-encoded',
  ],
  [
    /^(?=[\w ]+=)(.*;)?\s*(server|host|database)\s*=[^\s;]*;/is,
    `is an Azure or ADO.NET connection string. Write ${POSTGRES_URL} or ${MYSQL_URL}`,
  ],
  [
    /^(host|hostaddr|port|dbname|user|password|sslmode|service)\s*=/i,
    `is a libpq keyword/value connection string. Write ${POSTGRES_URL}`,
  ],
  [/^(jdbc:postgresql|postgres(ql)?\+\w+):/i, `is a JDBC or SQLAlchemy URL. Write ${POSTGRES_URL}`],
  [
    /^(jdbc:(mysql|mariadb)|(mysql|mariadb)\+\w+):/i,
    `is a JDBC or SQLAlchemy URL. Write ${MYSQL_URL}`,
  ],
  [/@(tcp|unix)\(/, `is a Go data source name. Write ${MYSQL_URL}`],
  [/^file:/i, 'is a file: URL. Write sqlite:./locks.db or sqlite:/path/to/locks.db'],
  [/^jdbc:mongodb/i, 'is a JDBC URL. Write mongodb://user:password@host:27017/database'],
  [/^[^:]*\.(db|sqlite3?)$/, 'is a file path without a scheme. Write sqlite:/path/to/locks.db'],
]

/** Selects the engine for a URL, or throws `UnsupportedError`. */
export function engineForUrl(url: string): EngineEntry {
  const entry = ENGINES.find((engine) => engine.url.test(url))
  if (entry !== undefined) return entry
  const mistake = MISTAKES.find(([pattern]) => pattern.test(url))?.[1]
  if (mistake !== undefined)
    throw invalidInput(new UnsupportedError(`The connection URL ${mistake}.`))
  const scheme = /^([a-z][a-z0-9+.-]*):/i.exec(url)?.[1]?.toLowerCase()
  const suggestion = /^[\w.-]+(:\d+)?$/.test(url) ? ` Did you mean redis://${url}?` : ''
  const schemes = ENGINES.flatMap((engine) => engine.schemes)
  const error = new UnsupportedError(
    'No engine supports ' +
      `${scheme === undefined ? 'a URL without a scheme' : `${scheme}: URLs`}. Pass connect() ` +
      `a ${schemes.slice(0, -1).join(', ')} or ${schemes.at(-1)} URL, or set one in ` +
      `HOLDFAST_URL.${suggestion}`,
  )
  throw invalidInput(Object.defineProperty(error, 'unknownScheme', { value: scheme ?? '' }))
}

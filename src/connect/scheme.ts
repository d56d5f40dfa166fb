import { UnsupportedError } from '../core/contract/errors.ts'

export type EngineName = 'memory' | 'redis' | 'postgres' | 'sqlite' | 'quorum'

const SCHEMES: readonly (readonly [RegExp, EngineName])[] = [
  [/^memory:/i, 'memory'],
  [/^((redis|valkey)s?(\+sentinel|\+cluster)?|(redis\+|valkey\+)?unix):/i, 'redis'],
  [/^postgres(ql)?:/i, 'postgres'],
  [/^sqlite:/i, 'sqlite'],
  [/^quorum:/i, 'quorum'],
]

const POSTGRES_URL = 'postgres://user:password@host:5432/database?sslmode=verify-full'

/** What is often given instead of a URL. The advice never quotes it: it may contain a password. */
const MISTAKES: readonly (readonly [RegExp, string])[] = [
  [/^$/, 'is empty. Write a URL such as redis://host:6379'],
  [/^(\$[{(]?\w|%\w+%)/, 'is an unexpanded variable. Use its value, such as redis://host:6379'],
  [/^["'`“‘]/, 'has an unmatched quote, or text after the closing quote. Write only the URL'],
  [
    /^(export )?\w+\s*=\s*["']?([\w+]+:\/\/|sqlite:|quorum:)|^(psql|redis-cli|valkey-cli) /,
    'starts with a variable name or a command. Write only the URL, such as redis://host:6379',
  ],
  [
    /^[\w.-]+(:\d+)?\s*,.*\b(password|ssl|abortConnect)\s*=/is,
    'is an Azure or StackExchange.Redis connection string. Write rediss://:password@host:6380 ' +
      '(redis:// without TLS), with the password percent-encoded',
  ],
  [
    /^(?=[\w ]+=)(.*;)?\s*(server|host|database)\s*=[^\s;]*;/is,
    `is an Azure or ADO.NET connection string. Write ${POSTGRES_URL}`,
  ],
  [
    /^(host|hostaddr|port|dbname|user|password|sslmode|service)\s*=/i,
    `is a libpq keyword/value connection string. Write ${POSTGRES_URL}`,
  ],
  [/^(jdbc:postgresql|postgres(ql)?\+\w+):/i, `is a JDBC or SQLAlchemy URL. Write ${POSTGRES_URL}`],
  [/^[^:]*\.(db|sqlite3?)$/, 'is a file path without a scheme. Write sqlite:/path/to/locks.db'],
]

/** Selects the engine for a URL, or throws `UnsupportedError`. */
export function engineNameOf(url: string): EngineName {
  const name = SCHEMES.find(([pattern]) => pattern.test(url))?.[1]
  if (name !== undefined) return name
  const mistake = MISTAKES.find(([pattern]) => pattern.test(url))?.[1]
  if (mistake !== undefined) throw new UnsupportedError(`The connection URL ${mistake}.`)
  const scheme = /^([a-z][a-z0-9+.-]*):/i.exec(url)?.[1]?.toLowerCase()
  const suggestion = /^[\w.-]+(:\d+)?$/.test(url) ? ` Did you mean redis://${url}?` : ''
  throw new UnsupportedError(
    'No engine supports ' +
      `${scheme === undefined ? 'a URL without a scheme' : `${scheme}: URLs`}. Pass connect() ` +
      'a redis://, rediss://, valkey://, valkeys://, unix://, postgres://, sqlite:, quorum: or ' +
      `memory: URL, or set one in HOLDFAST_URL.${suggestion}`,
  )
}

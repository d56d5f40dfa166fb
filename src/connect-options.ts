import type { Warn } from './core/options/option-names.ts'
import type { PostgresOptions } from './engines/postgres/index.ts'
import type { QuorumOptions } from './engines/quorum/index.ts'
import type { RedisUrlOptions } from './engines/redis/index.ts'

/** An option of `connect` that some engines know and others do not. */
type EngineOptionName = Exclude<
  | keyof RedisUrlOptions
  | keyof Pick<PostgresOptions, 'direct'>
  | keyof Pick<QuorumOptions, 'nodeTimeoutMs'>,
  'clock'
>

/**
 * An engine that `connect` can make. Not the one in memory: tests give it the options of the server
 * that it stands for, and there is nothing that could fail, be late or be overheard.
 */
export type UrlEngineName = 'redis' | 'quorum' | 'postgres' | 'sqlite'

/** What to do instead of each option; nothing where the engine serves it, or cannot need it. */
type Instead = Readonly<Record<EngineOptionName, string | undefined>>

const ON_REDIS: Instead = {
  prefix: undefined,
  commandTimeoutMs: undefined,
  connectTimeoutMs: undefined,
  fenceTtlMs: undefined,
  replicas: undefined,
  afterFailover: undefined,
  username: undefined,
  password: undefined,
  database: undefined,
  address: undefined,
  tls: undefined,
  direct: 'It belongs to postgres: URLs.',
  nodeTimeoutMs: 'It belongs to quorum: URLs; commandTimeoutMs limits a command.',
}

const IN_URL =
  'Put it into the URL, as in postgres://user:password@host:5432/database, or hand in a pool with ' +
  'postgres(pool) from "holdfast/postgres".'
const BY_ITSELF =
  'Leave it out: after a failover nobody is let in there before the leases that were lost are over.'
const NO_SERVER = 'Leave it out, or name a server in the URL if one was meant.'

const INSTEAD: Readonly<Record<UrlEngineName, Instead>> = {
  redis: ON_REDIS,
  quorum: { ...ON_REDIS, nodeTimeoutMs: undefined },
  postgres: {
    prefix: 'Begin the names of the locks with it, or give each application a database of its own.',
    commandTimeoutMs: undefined,
    connectTimeoutMs: 'There commandTimeoutMs limits connecting too.',
    fenceTtlMs: 'Leave it out: there it is always a day.',
    replicas: BY_ITSELF,
    afterFailover: BY_ITSELF,
    username: IN_URL,
    password: IN_URL,
    database: IN_URL,
    address: IN_URL,
    tls:
      'Put it into the URL, as in ?sslmode=verify-full&sslrootcert=/path/of/ca.pem, or hand in a ' +
      'pool with postgres(pool) from "holdfast/postgres".',
    direct: undefined,
    nodeTimeoutMs: 'There commandTimeoutMs limits a command.',
  },
  sqlite: {
    prefix:
      'Begin the names of the locks with it, or give each application a file of its own, as in ' +
      'sqlite:./shop.db.',
    commandTimeoutMs: undefined,
    connectTimeoutMs: 'There commandTimeoutMs limits the opening too.',
    fenceTtlMs: undefined,
    replicas: NO_SERVER,
    afterFailover: NO_SERVER,
    username: NO_SERVER,
    password: NO_SERVER,
    database: 'Name another file in the URL, as in sqlite:./shop.db.',
    address: NO_SERVER,
    tls: NO_SERVER,
    direct: NO_SERVER,
    nodeTimeoutMs: NO_SERVER,
  },
}

const TITLES: Readonly<Record<UrlEngineName, string>> = {
  redis: 'Redis',
  quorum: 'A quorum',
  postgres: 'PostgreSQL',
  sqlite: 'SQLite',
}

/**
 * Tells of each option that `connect` knows and this engine does not, once in a process: a program
 * that gives a prefix believes to have locks of its own. It goes on all the same, since one set of
 * options may serve several engines.
 */
export function warnUnsupportedOptions(engine: UrlEngineName, options: object, warn: Warn): void {
  for (const [name, advice] of Object.entries(INSTEAD[engine])) {
    if (advice === undefined || (options as Record<string, unknown>)[name] === undefined) continue
    tell(engine, { what: `option ${JSON.stringify(name)}`, name, advice }, warn)
  }
}

/** Parameters of Redis URLs that are called otherwise in the options. */
const PARAMETERS: Readonly<Record<string, string>> = {
  db: 'database',
  replicasTimeoutMs: 'replicas',
  ca: 'tls',
  cert: 'tls',
  key: 'tls',
  serverName: 'tls',
  rejectUnauthorized: 'tls',
}

/**
 * The same for the parameters of a PostgreSQL URL. The package `pg` gets them all and drops what it
 * does not know; those of Redis URLs are refused where they are wrong. `known` are the options.
 */
export function warnIgnoredParameters(url: string, known: ReadonlySet<string>, warn: Warn): void {
  const query = /\?([^#]*)/.exec(url)?.[1] ?? ''
  for (const parameter of new URLSearchParams(query).keys()) {
    const name = Object.hasOwn(PARAMETERS, parameter) ? PARAMETERS[parameter] : parameter
    // This one `pg` reads.
    if (name === undefined || !known.has(name) || name === 'password') continue
    const advice =
      (INSTEAD.postgres as Readonly<Record<string, string | undefined>>)[name] ??
      'Give it to connect as an option.'
    tell(
      'postgres',
      { what: `parameter ${JSON.stringify(parameter)} of a URL`, name, advice },
      warn,
    )
  }
}

function tell(
  engine: UrlEngineName,
  { what, name, advice }: { readonly what: string; readonly name: string; readonly advice: string },
  warn: Warn,
): void {
  const meet = name === 'prefix' ? ': programs with another one meet at the same locks' : ''
  warn({
    code: 'unknown-option',
    severity: 'warning',
    seen: `${TITLES[engine]} does not know the ${what}.`,
    endangers: `It has no effect${meet}.`,
    advice,
  })
}

import type { Warn } from '../core/options/option-names.ts'
import { isTypo } from '../core/options/suggestions.ts'
import type { PostgresOptions } from '../engines/postgres/index.ts'
import type { QuorumOptions } from '../engines/quorum/index.ts'
import type { RedisUrlOptions } from '../engines/redis/index.ts'

/** An option of `connect` that only some engines support. */
type EngineOptionName = Exclude<
  | keyof RedisUrlOptions
  | keyof Pick<PostgresOptions, 'direct'>
  | keyof Pick<QuorumOptions, 'nodeTimeoutMs'>,
  'clock'
>

/** Excludes the memory engine, which stands in for any server in tests and accepts all options. */
export type UrlEngineName = 'redis' | 'quorum' | 'postgres' | 'sqlite'

/** Advice for each unsupported option, and `undefined` for those that need no warning. */
type AdviceByOption = Readonly<Record<EngineOptionName, string | undefined>>

const REDIS_ADVICE: AdviceByOption = {
  prefix: undefined,
  commandTimeoutMs: undefined,
  connectTimeoutMs: undefined,
  fenceTtlMs: undefined,
  replicas: undefined,
  afterFailover: undefined,
  singleServer: undefined,
  username: undefined,
  password: undefined,
  database: undefined,
  address: undefined,
  tls: undefined,
  direct: 'It applies only to postgres: URLs.',
  nodeTimeoutMs: 'It applies only to quorum: URLs. Use commandTimeoutMs instead.',
}

const IN_URL =
  'Set it in the URL, as in postgres://user:password@host:5432/database, or pass ' +
  'a pool to postgres(pool) from "holdfast/postgres".'
const BUILT_IN =
  'Remove it: after a failover, this engine always pauses grants until lost leases have expired.'
const USE_NAMESPACE =
  'To separate locks, set namespace in every process, as an option or as ?namespace=staging.'
const NO_SERVER = 'Remove it, or use a server URL if you meant to connect to a server.'

const ADVICE: Readonly<Record<UrlEngineName, AdviceByOption>> = {
  redis: REDIS_ADVICE,
  quorum: { ...REDIS_ADVICE, nodeTimeoutMs: undefined },
  postgres: {
    prefix: USE_NAMESPACE,
    commandTimeoutMs: undefined,
    connectTimeoutMs: undefined,
    fenceTtlMs: 'Remove it: this engine keeps fencing tokens increasing without it.',
    replicas: BUILT_IN,
    afterFailover: BUILT_IN,
    singleServer: 'Remove it: it applies only to Redis.',
    username: IN_URL,
    password: IN_URL,
    database: IN_URL,
    address: IN_URL,
    tls:
      'Set it in the URL, as in ?sslmode=verify-full&sslrootcert=/path/to/ca.pem, or ' +
      'pass a pool to postgres(pool) from "holdfast/postgres".',
    direct: undefined,
    nodeTimeoutMs: 'Use commandTimeoutMs instead.',
  },
  sqlite: {
    prefix: USE_NAMESPACE,
    commandTimeoutMs: undefined,
    connectTimeoutMs: 'Use commandTimeoutMs, which also applies to opening the file.',
    fenceTtlMs: undefined,
    replicas: NO_SERVER,
    afterFailover: NO_SERVER,
    singleServer: NO_SERVER,
    username: NO_SERVER,
    password: NO_SERVER,
    database: 'Set the file in the URL, as in sqlite:./shop.db.',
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
 * Warns about options that this engine ignores: a program that sets `prefix` expects isolated
 * locks. It does not throw, because one set of options may be used with several engines.
 */
export function warnUnsupportedOptions(engine: UrlEngineName, options: object, warn: Warn): void {
  for (const [name, advice] of Object.entries(ADVICE[engine])) {
    if (advice === undefined || (options as Record<string, unknown>)[name] === undefined) continue
    warnIgnored(engine, { subject: `option ${JSON.stringify(name)}`, name, advice }, warn)
  }
}

/** Redis URL parameters whose corresponding option has a different name. */
const PARAMETERS: Readonly<Record<string, string>> = {
  db: 'database',
  replicasTimeoutMs: 'replicas',
  ca: 'tls',
  cert: 'tls',
  key: 'tls',
  serverName: 'tls',
  rejectUnauthorized: 'tls',
}

/** Warns about Holdfast options in a PostgreSQL URL, which `pg` would silently ignore. */
export function warnIgnoredParameters(
  url: string,
  optionNames: ReadonlySet<string>,
  warn: Warn,
): void {
  const query = /\?([^#]*)/.exec(url)?.[1] ?? ''
  for (const parameter of new URLSearchParams(query).keys()) {
    const subject = `URL parameter ${JSON.stringify(parameter)}`
    // Other engines reject unknown parameters. Here, this typo would select other locks.
    if (isTypo(parameter.toLowerCase(), 'namespace')) {
      warnIgnored(
        'postgres',
        { subject, name: parameter, advice: 'Did you mean "namespace"?' },
        warn,
      )
    }
    const name = Object.hasOwn(PARAMETERS, parameter) ? PARAMETERS[parameter] : parameter
    // `pg` does read `password`.
    if (name === undefined || !optionNames.has(name) || name === 'password') continue
    const advice =
      (ADVICE.postgres as Readonly<Record<string, string | undefined>>)[name] ??
      'Pass it to connect() as an option.'
    warnIgnored('postgres', { subject, name, advice }, warn)
  }
}

/** Prisma's `schema` must stay without effect, or old and new processes would use other locks. */
export function warnIgnoredSchema(url: string, warn: Warn): void {
  if (!/[?&]schema=/.test(url)) return
  warn({
    code: 'unknown-option',
    severity: 'warning',
    seen: 'Holdfast ignores the parameter "schema" of a PostgreSQL URL.',
    endangers: 'All schemas of a database share the same locks.',
    advice: USE_NAMESPACE,
  })
}

function warnIgnored(
  engine: UrlEngineName,
  {
    subject,
    name,
    advice,
  }: { readonly subject: string; readonly name: string; readonly advice: string },
  warn: Warn,
): void {
  const consequence =
    name === 'prefix' ? ': applications with different prefixes will share locks' : ''
  warn({
    code: 'unknown-option',
    severity: 'warning',
    seen: `${TITLES[engine]} does not support the ${subject}.`,
    endangers: `It has no effect${consequence}.`,
    advice,
  })
}

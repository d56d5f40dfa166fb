import type { PostgresOptions } from '../engines/postgres/index.ts'
import type { QuorumOptions } from '../engines/quorum/index.ts'
import type { RedisUrlOptions } from '../engines/redis/index.ts'
import { warn } from '../system/warnings.ts'
import type { ConnectOptions } from './options.ts'

/** An option of `connect` that only some engines support. */
type EngineOptionName = Exclude<
  | keyof RedisUrlOptions
  | keyof Pick<PostgresOptions, 'direct'>
  | keyof Pick<QuorumOptions, 'nodeTimeoutMs'>,
  'clock'
>

/** Which of the engine-specific options an engine supports. */
export interface OptionSupport {
  /** The engine's name at the start of a sentence. */
  readonly title: string
  /** The supported options. */
  readonly options: readonly EngineOptionName[]
  /** Set if the engine often replaces a server in development, with that server's options. */
  readonly replacesServers?: true
  /** Replaces the default advice about an unsupported option. */
  readonly advice?: Readonly<Partial<Record<EngineOptionName, string>>>
}

const IN_URL =
  'Set it in the URL, as in postgres://user:password@host:5432/database, or pass ' +
  'a separate pool to postgres(pool) from "holdfast/postgres".'
const BUILT_IN =
  'Remove it: after a failover, this engine always pauses grants until lost leases have expired.'
const USE_NAMESPACE =
  'To separate locks, set namespace in every process, as an option or as ?namespace=staging.'
const NO_SERVER = 'Remove it, or use a server URL if you meant to connect to a server.'

const ONLY_REDIS = 'Remove it: it applies only to Redis.'
const IN_URL_OR_CLIENT = 'Set it in the URL, or pass your own client to connect().'

const DEFAULT_ADVICE: Readonly<Record<EngineOptionName, string>> = {
  prefix: USE_NAMESPACE,
  commandTimeoutMs: IN_URL_OR_CLIENT,
  connectTimeoutMs: IN_URL_OR_CLIENT,
  fenceTtlMs: 'Remove it: this engine keeps fencing tokens increasing without it.',
  replicas: ONLY_REDIS,
  afterFailover: ONLY_REDIS,
  username: IN_URL_OR_CLIENT,
  password: IN_URL_OR_CLIENT,
  database: IN_URL_OR_CLIENT,
  address: IN_URL_OR_CLIENT,
  tls: IN_URL_OR_CLIENT,
  direct: 'It applies only to postgres: URLs.',
  nodeTimeoutMs: 'It applies only to quorum: URLs. Use commandTimeoutMs instead.',
}

export const ENGINE_OPTIONS: readonly EngineOptionName[] = Object.keys(
  DEFAULT_ADVICE,
) as EngineOptionName[]

export const REDIS_OPTIONS: readonly EngineOptionName[] = ENGINE_OPTIONS.filter(
  (name) => name !== 'direct' && name !== 'nodeTimeoutMs',
)

export const POSTGRES_OPTIONS: OptionSupport = {
  title: 'PostgreSQL',
  options: ['commandTimeoutMs', 'connectTimeoutMs', 'direct'],
  advice: {
    replicas: BUILT_IN,
    afterFailover: BUILT_IN,
    username: IN_URL,
    password: IN_URL,
    database: IN_URL,
    address: IN_URL,
    tls:
      'Set it in the URL, as in ?sslmode=verify-full&sslrootcert=/path/to/ca.pem, or ' +
      'pass a separate pool to postgres(pool) from "holdfast/postgres".',
    nodeTimeoutMs: 'Use commandTimeoutMs instead.',
  },
}

export const MYSQL_OPTIONS: OptionSupport = {
  title: 'MySQL',
  options: ['commandTimeoutMs', 'connectTimeoutMs', 'fenceTtlMs'],
  advice: { replicas: BUILT_IN, afterFailover: BUILT_IN },
}

export const SQLITE_OPTIONS: OptionSupport = {
  title: 'SQLite',
  options: ['commandTimeoutMs', 'fenceTtlMs'],
  replacesServers: true,
  advice: {
    ...Object.fromEntries(ENGINE_OPTIONS.map((name) => [name, NO_SERVER])),
    prefix: USE_NAMESPACE,
    connectTimeoutMs: 'Use commandTimeoutMs, which also applies to opening the file.',
    database: 'Set the file in the URL, as in sqlite:./shop.db.',
  },
}

/** Without these, a server would share locks that are meant to be apart, or get no TLS. */
const UNSAFE_TO_IGNORE: readonly EngineOptionName[] = ['prefix', 'database', 'tls']

/**
 * Throws for an unsupported option that is unsafe to ignore. Any other only warns, because one set
 * of options may be used with several engines.
 */
export function checkEngineOptions(engine: OptionSupport, options: ConnectOptions): void {
  for (const name of ENGINE_OPTIONS) {
    if (options[name] === undefined || engine.options.includes(name)) continue
    const seen = `${engine.title} does not support the option "${name}".`
    const advice = engine.advice?.[name] ?? DEFAULT_ADVICE[name]
    // A value such as `tls: false` or `database: 0` asks for nothing.
    if (UNSAFE_TO_IGNORE.includes(name) && options[name] && !engine.replacesServers) {
      throw new TypeError(`${seen} ${advice} To keep the locks of running processes, remove it.`)
    }
    warn({ code: 'unknown-option', seen, endangers: 'It has no effect.', advice })
  }
}

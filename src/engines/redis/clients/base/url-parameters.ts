import { isTypo } from '../../../../core/options/suggestions.ts'
import { unquote } from '../../../../system/env.ts'
import { SETTINGS } from '../../../shared/url-settings.ts'
import { quoteParameter } from '../../../shared/url-warnings.ts'

/** The query parameters of a Redis URL. */
export interface UrlParameters {
  readonly db: number | undefined
  /** The same as a client's `keyPrefix`. */
  readonly keyPrefix: string | undefined
  /** IP version to use: 4, 6, or 0 for either. */
  readonly family: 0 | 4 | 6 | undefined
  /** The number of replicas that must acknowledge a lease. */
  readonly replicas: number | undefined
  readonly replicasTimeoutMs: number | undefined
  /** Whether to pause grants after the server may have lost leases. */
  readonly afterFailover: 'wait' | 'grant' | undefined
  /** `ca`, `cert` and `key` are paths of PEM files. */
  readonly ca: string | undefined
  readonly cert: string | undefined
  readonly key: string | undefined
  /** The name to verify certificates against, instead of the host name. */
  readonly serverName: string | undefined
  readonly rejectUnauthorized: boolean | undefined
  readonly sentinelUsername: string | undefined
  readonly sentinelPassword: string | undefined
}

type ParameterReader = (value: string) => UrlParameters[keyof UrlParameters]

const text: ParameterReader = (value) => (value === '' ? undefined : value)
const integer: ParameterReader = (value) => (/^\d{1,9}$/.test(value) ? Number(value) : undefined)
const boolean: ParameterReader = (value) =>
  /^(true|false)$/.test(value) ? value === 'true' : undefined

/** Each parameter's parser, and a description of its valid values for error messages. */
const READERS: Record<keyof UrlParameters, readonly [ParameterReader, string]> = {
  db: [integer, 'a number, such as db=0'],
  keyPrefix: [(value) => value, 'text'],
  family: [
    (value) => (/^[046]$/.test(value) ? (Number(value) as 0 | 4 | 6) : undefined),
    '0, 4, 6',
  ],
  replicas: [integer, 'a number of replicas, such as replicas=1'],
  replicasTimeoutMs: [integer, 'a number of milliseconds'],
  afterFailover: [
    (value) => (value === 'wait' || value === 'grant' ? value : undefined),
    'wait or grant',
  ],
  ca: [text, 'the path of a file'],
  cert: [text, 'the path of a file'],
  key: [text, 'the path of a file'],
  serverName: [text, 'a host name'],
  rejectUnauthorized: [boolean, 'true or false'],
  sentinelUsername: [text, 'a name'],
  sentinelPassword: [text, 'a password'],
}

/** The spelling of redis-py, which URLs for Python programs include. */
const VERIFIES_CERTIFICATE = /^ssl_cert_reqs=(CERT_)?required$/i

const TLS_PARAMETERS = ['ca', 'cert', 'key', 'serverName', 'rejectUnauthorized'] as const

/** Its message completes "The Redis URL…", and quotes at most the name of a parameter. */
export class InvalidUrl extends Error {}

export function decode(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    throw new InvalidUrl(
      'has a % that is not followed by two hex digits. Write %25 for a literal %',
    )
  }
}

export function parseParameters(query: string, tls: boolean): UrlParameters {
  const values: Partial<Record<keyof UrlParameters, unknown>> = {}
  for (const pair of query.split('&')) {
    if (pair === '') continue
    if (tls && VERIFIES_CERTIFICATE.test(pair)) {
      values.rejectUnauthorized = true
      continue
    }
    // URLSearchParams would turn a + into a space, unlike in the rest of the URL.
    const [name = '', ...rest] = pair.split('=').map(decode)
    const value = rest.join('=')
    if (!isKnownParameter(name)) {
      checkIgnorable(name, pair)
      continue
    }
    const key = name as keyof UrlParameters
    const [read, expected] = READERS[key]
    values[key] = read(key === 'keyPrefix' ? readKeyPrefix(pair) : value)
    if (values[key] === undefined)
      throw new InvalidUrl(`has an invalid ${key}. It must be ${expected}`)
  }
  const needsTls = TLS_PARAMETERS.find((name) => !tls && values[name] !== undefined)
  if (needsTls !== undefined)
    throw new InvalidUrl(`has ${needsTls}, which requires rediss:// or valkeys://`)
  const defaults = Object.fromEntries(Object.keys(READERS).map((name) => [name, undefined]))
  return { ...defaults, ...values } as unknown as UrlParameters
}

/** Quotes or a swallowed parameter would silently select other locks. */
function readKeyPrefix(pair: string): string {
  if (pair.includes('?')) throw new InvalidUrl('has a second "?". Join parameters with "&"')
  return decode(unquote(pair.replace(/^[^=]*=?/, '')))
}

export function isKnownParameter(name: string): boolean {
  return Object.hasOwn(READERS, name)
}

/** Ignoring these could weaken security or failover protection, or select other locks. */
const UNSAFE_TO_IGNORE = [
  /tls|ssl|cert|verif|secure|^ca(file|path)|keyfile|user|pass|auth/,
  /failover|replica|sentinel|master|cluster|prefix|^(name|database|host|port|path)$/,
]

function checkIgnorable(name: string, pair: string): void {
  // An @ suggests that the query is the rest of a password.
  if (pair.includes('@')) throw new InvalidUrl('has an @ in an unknown parameter. Write it as %40')
  const known = [...Object.keys(READERS), ...SETTINGS.map((setting) => setting.name)]
  const key = name.toLowerCase().replace(/[-_\s]/g, '')
  const isMisspelled = known.some((one) => key === one || isTypo(key, one.toLowerCase()))
  const isUnsafe = UNSAFE_TO_IGNORE.some((pattern) => pattern.test(key))
  // A second ? would hide the parameter after it.
  if (!isMisspelled && !isUnsafe && !pair.includes('?')) return
  const advice = /^(user(name)?|password)$/.test(key)
    ? 'Write redis://user:password@host'
    : `Valid parameters: ${known.join(', ')}`
  throw new InvalidUrl(`has an unknown parameter ${quoteParameter(pair)}. ${advice}`)
}

/** Chooses the URL if the caller passed only options, and warns if it may have meant another. */
import { hintFor, isPlain, warnOfOption } from '../core/options/option-names.ts'
import { readEnv } from '../system/env.ts'
import { warn } from '../system/warnings.ts'
import { defaultFileWarning, isProduction } from './default-file.ts'
import { ENGINES } from './engines.ts'
import { CONNECT_OPTIONS } from './options.ts'
import { engineForClient } from './target.ts'

type TargetKind = 'client' | 'url' | 'engine'

/** The function that received the options. */
export interface Caller {
  readonly name: string
  /** How to pass each kind of target to it. */
  readonly advice: Readonly<Record<TargetKind, string>>
}

const CONNECT: Caller = {
  name: 'connect()',
  advice: {
    client: 'Pass the client as the first argument, as in connect(client, options).',
    url: "Pass the address as the first argument, as in connect('redis://localhost:6379', options).",
    engine: 'Pass the engine to createHoldfast({ engine }) instead.',
  },
}

/** Options with which other libraries specify a server. */
const ADDRESS_OPTIONS = ['host', 'port', 'socket', 'path', 'connectionString']

const SERVER_NAME = /^(client|pool|connection|engine)s?$|^redis/

const SECOND_ARGUMENT = {
  seen: 'connect() got options first and ignores its second argument',
  advice:
    'Pass any URL or client first and all options in one object, as in connect(client, options).',
}

/** Returns `HOLDFAST_URL` or the default file. It also warns about unknown options. */
export function defaultUrl(
  [options, ignored]: readonly unknown[],
  caller: Caller = CONNECT,
): string {
  const url = readEnv('HOLDFAST_URL')
  if (url === '') {
    throw new TypeError(
      'HOLDFAST_URL must not be empty. Set it to a URL, or unset it to ' +
        "use this user's default SQLite file.",
    )
  }
  const given = (options ?? {}) as Readonly<Record<string, unknown>>
  if (url !== undefined) {
    // A configuration class may name the application's other servers.
    if (isPlain(given)) warnOfIgnored(unknownOptions(given), caller)
    if (ignored !== undefined) warnOfSecondArgument()
    return url
  }
  const address = ADDRESS_OPTIONS.find((name) => given[name] !== undefined)
  // The caller meant a server, so the local default would not exclude other machines.
  if (address !== undefined) {
    throw new TypeError(`${caller.name} has no option ${address}. ${caller.advice.url}`)
  }
  if (ignored === undefined) {
    warnOfDefaultFile(unknownOptions(given), 'url' in given, caller)
  } else {
    warn(defaultFileWarning(SECOND_ARGUMENT.seen, SECOND_ARGUMENT.advice))
  }
  return 'sqlite:'
}

interface UnknownOption {
  readonly name: string
  /** Set if the option seems to say where the locks belong. */
  readonly kind: TargetKind | undefined
}

/**
 * A configuration class may have any other property, so only those that name a server count. No
 * getter is called, because it may throw.
 */
function unknownOptions(given: object): UnknownOption[] {
  return Object.keys(given)
    .filter((name) => name !== 'url' && !CONNECT_OPTIONS.all.has(name))
    .flatMap((name) => {
      const value: unknown = Object.getOwnPropertyDescriptor(given, name)?.value
      const counts = isPlain(given) || namesServer(name, value) || isEngineUrl(value)
      return counts ? [{ name, kind: kindOf(name, value) }] : []
    })
}

/** The value decides first, because `redis` and `connection` can hold a URL or a client. */
function kindOf(name: string, value: unknown): TargetKind | undefined {
  // A winston logger has a method `query`, like a SQL client.
  if (isClient(value) && !/^log(ger)?$/.test(name)) return 'client'
  if (isEngineUrl(value) || /^(ur[il]|dsn)$/.test(name) || ADDRESS_OPTIONS.includes(name)) {
    return 'url'
  }
  if (!namesServer(name, value)) return undefined
  if (typeof value === 'string' || /ur[il]$/i.test(name)) return 'url'
  return name === 'engine' ? 'engine' : 'client'
}

/** A flag or a count, such as `redisEnabled` or `connections`, does not name a server. */
function namesServer(name: string, value: unknown): boolean {
  return SERVER_NAME.test(name) && typeof value !== 'boolean' && typeof value !== 'number'
}

function isEngineUrl(value: unknown): boolean {
  const text = value instanceof URL ? value.href : value
  return typeof text === 'string' && ENGINES.some(({ url }) => url.test(text))
}

function isClient(value: unknown): boolean {
  try {
    return engineForClient(value) !== undefined
  } catch {
    // A strict proxy, such as envalid's, throws for a property that it lacks.
    return false
  }
}

function warnOfIgnored(unknown: readonly UnknownOption[], caller: Caller): void {
  for (const { name, kind } of unknown) {
    if (kind === undefined) {
      warnOfOption(name, CONNECT_OPTIONS, warn)
      continue
    }
    warn({
      code: 'unknown-option',
      seen: `${caller.name} has no option ${JSON.stringify(name)}.`,
      endangers: 'It uses HOLDFAST_URL instead, which may name another server.',
      advice: `${caller.advice[kind]} If HOLDFAST_URL is right, remove the option.`,
    })
  }
}

function warnOfSecondArgument(): void {
  warn({
    code: 'unknown-option',
    seen: `${SECOND_ARGUMENT.seen}.`,
    endangers: 'It uses HOLDFAST_URL with only the first options, which may select other locks.',
    advice: SECOND_ARGUMENT.advice,
  })
}

function warnOfDefaultFile(
  unknown: readonly UnknownOption[],
  isUnset: boolean,
  { name, advice }: Caller,
): void {
  const setUrl = 'Pass a URL or set HOLDFAST_URL.'
  const useFile = "If one machine is enough, use the URL 'sqlite:'."
  if (unknown.length > 0) {
    const names = unknown.map((option) => JSON.stringify(option.name)).join(' or ')
    const kind = unknown.find((option) => option.kind !== undefined)?.kind
    const typos = unknown.filter((option) => option.kind === undefined)
    const hints = typos.flatMap((option) => hintFor(option.name, CONNECT_OPTIONS) ?? [])
    const remedies = [...new Set(hints), kind === undefined ? setUrl : advice[kind], useFile]
    warn(defaultFileWarning(`${name} has no option ${names} and got no URL`, remedies.join(' ')))
  } else if (isUnset) {
    const remedy = 'Set the environment variable that provides the URL.'
    warn(defaultFileWarning(`${name} got url: undefined`, remedy))
  } else if (isProduction()) {
    warn(defaultFileWarning(`${name} got no URL in production`, `${setUrl} ${useFile}`))
  }
}

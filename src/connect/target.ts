import type { Engine } from '../core/contract/engine.ts'
import { readEnv } from '../system/env.ts'
import { warn } from '../system/warnings.ts'
import { ENGINES, type EngineEntry } from './engines.ts'
import { CONNECT_OPTIONS } from './options.ts'

/**
 * Whether the first argument is a URL or client rather than options. An explicit `undefined` counts
 * as a URL: with an unset variable, the default would give each machine its own locks.
 */
export function hasTarget(given: readonly unknown[]): boolean {
  if (given.length === 0) return false
  const [first] = given
  return (
    typeof first !== 'object' ||
    first === null ||
    first instanceof URL ||
    engineForClient(first) !== undefined ||
    (describeInstance(first) !== undefined && !mayBeOptions(first))
  )
}

/** Whether a class instance could be an options object. */
function mayBeOptions(given: object): boolean {
  // An engine has properties that are named like options.
  if (typeof (given as Partial<Engine>).acquire === 'function') return false
  return [...CONNECT_OPTIONS.all].some((name) => name in given)
}

/** Describes a promise or class instance for an error message; `undefined` for other values. */
export function describeInstance(given: unknown): string | undefined {
  if (typeof given !== 'object' || given === null) return undefined
  if ('then' in given) return 'a promise: await it first'
  const prototype: unknown = Object.getPrototypeOf(given)
  // A plain object may come from another realm, as in Jest.
  if (prototype === null || Object.getPrototypeOf(prototype) === null) return undefined
  return `an object of class ${given.constructor.name}`
}

/** Selects the engine for an application's client. */
export function engineForClient(given: unknown): EngineEntry | undefined {
  return ENGINES.find(({ client }) => client?.matches(given))
}

/** Options with which other libraries specify a server. */
const ADDRESS_OPTIONS = ['host', 'port', 'socket', 'path', 'connectionString']

export function defaultUrl(options: unknown): string {
  const url = readEnv('HOLDFAST_URL')
  if (url === '') {
    throw new TypeError(
      'HOLDFAST_URL must not be empty. Set it to a URL, or unset it to ' +
        "use this user's default SQLite file.",
    )
  }
  const given = (options ?? {}) as Readonly<Record<string, unknown>>
  const address = ADDRESS_OPTIONS.find((name) => given[name] !== undefined)
  // The caller meant a server, so the local default would not exclude other machines.
  if (url === undefined && address !== undefined) {
    throw new TypeError(
      `connect() has no option ${address}. Pass the address as the first argument, ` +
        "as in connect('redis://localhost:6379', options).",
    )
  }
  const isUnset = 'url' in new Object(given)
  if (url === undefined && (isUnset || readEnv('NODE_ENV') === 'production')) {
    const cause = isUnset ? 'got url: undefined' : 'got no URL in production'
    warn({
      code: 'unset-url',
      seen: `connect() ${cause}, so it uses this user's default SQLite file.`,
      endangers: 'Processes on other machines or in other containers do not share these locks.',
      advice: isUnset
        ? 'Set the environment variable that provides the URL.'
        : "Pass a URL or set HOLDFAST_URL. If one machine is enough, use the URL 'sqlite:'.",
    })
  }
  return url ?? 'sqlite:'
}

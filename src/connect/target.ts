import type { Engine } from '../core/contract/engine.ts'
import { readEnv } from '../system/env.ts'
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
    clientKindOf(first) !== undefined ||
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

/** A client is recognized by having any one of these methods. */
const CLIENT_METHODS = {
  // `hGet` matches a node-redis pool, so that the engine can explain why it is unsupported.
  redis: ['sendCommand', 'call', 'customCommand', 'hGet'],
  postgres: ['query', 'unsafe', 'raw', 'execute', 'executeQuery', '$queryRawUnsafe'],
} as const

/** A client that is mistaken for options would silently select the local SQLite file. */
export function clientKindOf(given: unknown): keyof typeof CLIENT_METHODS | undefined {
  const client = (given ?? {}) as Readonly<Record<string, unknown>>
  const hasMethod = (name: string): boolean => typeof client[name] === 'function'
  // Some PostgreSQL clients are functions, and every function has a `call` method.
  if (typeof given === 'object' && CLIENT_METHODS.redis.some(hasMethod)) return 'redis'
  return CLIENT_METHODS.postgres.some(hasMethod) ? 'postgres' : undefined
}

/** Options with which other libraries specify a server. */
const ADDRESS_OPTIONS = ['url', 'host', 'port', 'socket', 'path', 'connectionString']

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
  return url ?? 'sqlite:'
}

import type { Engine } from '../core/contract/engine.ts'
import { ENGINES, type EngineEntry } from './engines.ts'
import { CONNECT_OPTIONS } from './options.ts'

/**
 * Whether the first argument is a URL or client rather than options. An explicit `undefined` counts
 * as a URL: with an unset variable, `HOLDFAST_URL` could select another server.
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

import { formatValue } from '../../../core/options/validation.ts'
import { isPgPool, unwrapClient } from './detection.ts'

const USE_URL =
  "Pass the database's URL, as in connect('postgres://user:password@host:5432/database'), or " +
  'a pg pool.'

/** The error for a client from which Holdfast cannot open connections of its own. */
export function refusal(given: unknown): TypeError {
  const isObject = typeof given === 'function' || (typeof given === 'object' && given !== null)
  if (!isObject || 'then' in given) {
    return new TypeError(`Holdfast was given ${describeClient(given)}. ${USE_URL}`)
  }
  return new TypeError(
    `Holdfast cannot copy the connection settings of ${kindOf(given)}. It needs connections of ` +
      `its own, because a full pool would end leases and repeat work. ${USE_URL} On MySQL, pass a ` +
      "mysql:// URL. guard() still takes your library's transactions.",
  )
}

function kindOf(given: object): string {
  const client = unwrapClient(given)
  if (isPgPool(client)) return 'a pool that overrides connect(), or whose stream is not a function'
  if ('connectionParameters' in client) return 'a single connection'
  return (given as { readonly isInitialized?: unknown }).isInitialized === false
    ? 'a DataSource before its initialize() has resolved'
    : 'this client'
}

export function describeClient(given: unknown): string {
  if (typeof given === 'string') return 'a string; use connect() for a URL'
  if (typeof given === 'object' && given !== null && 'then' in given) {
    return 'a promise; await it first'
  }
  return formatValue(given)
}

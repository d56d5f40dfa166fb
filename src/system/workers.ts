import { AsyncLocalStorage } from 'node:async_hooks'
import { UnsupportedError } from '../core/contract/errors.ts'

const { Cloudflare } = globalThis as {
  readonly Cloudflare?: { readonly compatibilityFlags?: Readonly<Record<string, boolean>> }
}

/**
 * Whether this is Cloudflare Workers. There, timers and sockets belong to the request that created
 * them and end with it, without any event, so module-level state must hold neither.
 */
export const isWorkers: boolean = Cloudflare?.compatibilityFlags !== undefined

/**
 * Returns a function that checks whether it is called in the current request or Durable Object. If
 * created in the global scope, it always returns `true`.
 */
function captureRequest(): () => boolean {
  const probe = createProbe()
  return () => {
    try {
      probe()
      return true
    } catch {
      return false
    }
  }
}

/** Workers expose no request ID, but some objects throw if another request uses them. */
function createProbe(): () => unknown {
  if (Cloudflare?.compatibilityFlags?.['bind_asynclocalstorage_snapshot_to_request']) {
    return AsyncLocalStorage.bind(() => undefined)
  }
  try {
    // Costlier, but independent of the compatibility date.
    const response = new Response('probe')
    return () => response.clone()
  } catch {
    // The global scope may not create a body.
    return () => undefined
  }
}

const firstUses = new WeakMap<object, () => boolean>()

/**
 * The `usageError` of a Holdfast on Workers. It allows only the request that created the Holdfast
 * and first used `engine`, because leases would not be renewed in any other.
 */
export function requestGuard(
  engine: object,
): ((lock?: string) => UnsupportedError | undefined) | undefined {
  if (!isWorkers) return undefined
  const isCreator = captureRequest()
  return (lock) => {
    if (!firstUses.has(engine)) firstUses.set(engine, captureRequest())
    if (isCreator() && firstUses.get(engine)?.()) return undefined
    return new UnsupportedError(
      `Cannot use ${lock === undefined ? 'Holdfast' : `lock ${JSON.stringify(lock)}`}: this ` +
        'instance or its engine belongs to another request. Cloudflare Workers stop timers and ' +
        'sockets when their request ends, so leases would not be renewed. Call connect() and ' +
        'close() inside each request.',
      lock,
    )
  }
}

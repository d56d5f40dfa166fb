import { optionNames, warnUnknownOptions } from '../../core/options/option-names.ts'
import {
  checkInteger,
  type LeaseSettings,
  leaseSettings,
  MAX_MS,
  MIN_TTL_MS,
} from '../../core/options/options.ts'
import { warn } from '../../system/warnings.ts'
import type { LostLockError } from './errors.ts'
import type { Lock } from './lock.ts'

/** Times of a lock, in milliseconds. */
export interface TimeoutOptions {
  /** Life of the lock, renewed while it is refreshed: 20 to 2147483647, 10000 by default. */
  lockTimeout?: number | undefined
  /** How long `acquire` and `tryAcquire` wait: 10000 by default, `Infinity` for ever. */
  acquireTimeout?: number | undefined
  /** With `retryInterval` another limit of the wait; 1 tries once. `Infinity` by default. */
  acquireAttemptsLimit?: number | undefined
  /** The time that goes with one attempt: 10 by default. Nobody polls. */
  retryInterval?: number | undefined
  /** 0 turns renewal off. Any other number leaves its times to Holdfast. */
  refreshInterval?: number | undefined
}

/** What is called when a lock that is refreshed was lost. */
export type LockLostCallback = (this: Lock, error: LostLockError) => void

/** Options of a lock. */
export interface LockOptions extends TimeoutOptions {
  /** @deprecated Use `identifier` and `acquiredExternally: true`. */
  externallyAcquiredIdentifier?: string | undefined
  /** @deprecated Has no effect. Use `identifier`. */
  identifierSuffix?: string | undefined
  /** Names the holder, to take the lock over elsewhere with `acquiredExternally`. Not empty. */
  identifier?: string | undefined
  /** Take over the lock that `identifier` holds, instead of acquiring one. */
  acquiredExternally?: true | undefined
  /** By default the error is thrown, as an unhandled rejection. */
  onLockLost?: LockLostCallback | undefined
}

/** What times are unless told otherwise. */
export const defaultTimeoutOptions: Record<
  Exclude<keyof TimeoutOptions, 'refreshInterval'>,
  number
> = {
  lockTimeout: 10_000,
  acquireTimeout: 10_000,
  acquireAttemptsLimit: Number.POSITIVE_INFINITY,
  retryInterval: 10,
}

/** The options as the door works with them. */
export interface FaceSettings {
  readonly lease: LeaseSettings
  readonly patienceMs: number
  readonly identifier: string | undefined
  readonly external: boolean
  readonly onLockLost: LockLostCallback
}

const NAMES = optionNames<LockOptions>('redis-semaphore', {
  lockTimeout: true,
  acquireTimeout: true,
  acquireAttemptsLimit: true,
  retryInterval: true,
  refreshInterval: true,
  externallyAcquiredIdentifier: true,
  identifierSuffix: true,
  identifier: true,
  acquiredExternally: true,
  onLockLost: true,
})

/** Throws Error like the original for identifiers that contradict, RangeError for wrong numbers. */
export function readOptions(options: LockOptions, defaults: LeaseSettings): FaceSettings {
  checkIdentifiers(options)
  warnUnknownOptions(options, NAMES, warn)
  const { acquiredExternally, externallyAcquiredIdentifier } = options
  const times = { ...defaultTimeoutOptions, ...withoutGaps(options) }
  const { refreshInterval = times.lockTimeout } = times
  checkInteger('lockTimeout', times.lockTimeout, MIN_TTL_MS, MAX_MS)
  return {
    lease: leaseSettings({ ttlMs: times.lockTimeout, renew: refreshInterval > 0 }, defaults),
    patienceMs: patienceMs(times),
    identifier: options.identifier ?? (externallyAcquiredIdentifier || undefined),
    external: Boolean(acquiredExternally || externallyAcquiredIdentifier),
    onLockLost: options.onLockLost ?? throwIt,
  }
}

function checkIdentifiers(options: LockOptions): void {
  const { identifier, acquiredExternally, externallyAcquiredIdentifier } = options
  if (identifier !== undefined && (!identifier || typeof identifier !== 'string')) {
    throw new Error('identifier must be not empty random string')
  }
  if (acquiredExternally && !identifier) {
    throw new Error('acquiredExternally=true meanless without custom identifier')
  }
  if (externallyAcquiredIdentifier && (identifier || acquiredExternally)) {
    throw new Error('Invalid usage. Use custom identifier and acquiredExternally: true')
  }
}

/** As long as the original would try; one attempt waits not at all. */
function patienceMs(times: typeof defaultTimeoutOptions): number {
  const { acquireTimeout, acquireAttemptsLimit, retryInterval } = times
  const tries = acquireAttemptsLimit > 1 ? acquireAttemptsLimit - 1 : 0
  // Without a limit of attempts their interval says nothing, not even 0.
  const triesMs = tries === Number.POSITIVE_INFINITY ? tries : tries * retryInterval
  return Math.max(0, Math.ceil(Math.min(acquireTimeout, triesMs)))
}

function withoutGaps(options: TimeoutOptions): Partial<Record<keyof TimeoutOptions, number>> {
  const given = Object.entries(options).filter(([, value]) => value !== undefined)
  return Object.fromEntries(given) as Partial<Record<keyof TimeoutOptions, number>>
}

function throwIt(error: LostLockError): never {
  throw error
}

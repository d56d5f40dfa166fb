import { checkVersion } from '../../core/contract/version.ts'
import type { Holdfast } from '../../core/holdfast.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { type LeaseOptions } from '../../core/options/options.ts'
import { checkObject, formatValue } from '../../core/options/validation.ts'
import { systemRandom } from '../../system/random.ts'
import { warn } from '../../system/warnings.ts'
import { LockManager } from './manager.ts'
import { CONSTRUCTOR_KEY } from './web-idl.ts'

export type { LockManager } from './manager.ts'
export type {
  Lock,
  LockGrantedCallback,
  LockInfo,
  LockManagerSnapshot,
  LockMode,
  LockOptions,
} from './types.ts'

/** Options for `webLocks`. */
export interface WebLocksOptions extends Pick<LeaseOptions, 'ttlMs'> {
  /**
   * A non-empty prefix for all lock names, `web:` by default. It acts as the origin: managers with
   * the same prefix share locks, and `query` reports only those.
   */
  readonly prefix?: string | undefined
  /** This manager's ID in `query` results: 1 to 200 characters, random by default. */
  readonly clientId?: string | undefined
}

const OPTION_NAMES = optionNames<WebLocksOptions>('webLocks', {
  prefix: true,
  clientId: true,
  ttlMs: true,
})

/**
 * Creates a W3C Web Locks `LockManager` (`navigator.locks` in browsers) that works across all
 * processes on the same engine. Each lock is a read-write lock. Throws TypeError or RangeError for
 * an invalid option, and `UnsupportedError` if the engine has no read-write locks.
 *
 * @example
 * ```ts
 * const locks = webLocks(holdfast)
 * await locks.request('config', { mode: 'shared' }, () => readConfig())
 * ```
 */
export function webLocks(holdfast: Holdfast, options: WebLocksOptions = {}): LockManager {
  checkVersion('holdfast', holdfast)
  if (typeof (holdfast as Partial<Holdfast> | undefined)?.readWriteLock !== 'function') {
    throw new TypeError(
      `holdfast must be a Holdfast, got ${formatValue(holdfast)}. Create one with connect().`,
    )
  }
  checkObject('options', options)
  checkOptionNames(options, OPTION_NAMES, warn)
  const { prefix = 'web:', clientId = systemRandom.identity(), ttlMs } = options
  if (prefix === '' || clientId === '') {
    throw new RangeError(`${prefix === '' ? 'prefix' : 'clientId'} must not be empty.`)
  }
  const settings = { label: clientId, ttlMs }
  // Fail early for invalid options or an engine without read-write locks.
  holdfast.readWriteLock(prefix, settings)
  return new LockManager(CONSTRUCTOR_KEY, holdfast, { prefix, clientId, settings })
}

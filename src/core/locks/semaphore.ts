import { quote } from '../contract/errors.ts'
import type { Runtime } from '../lease/runtime.ts'
import {
  checkInteger,
  formatValue,
  type LeaseOptions,
  type LeaseSettings,
  MAX_MS,
} from '../options/options.ts'
import { Lock } from './lock.ts'

/** Options of `holdfast.semaphore`. */
export interface SemaphoreOptions extends LeaseOptions {
  /** Total permits, 1 to 2147483647. It may change while the semaphore is in use. */
  readonly capacity: number
}

/** Options for acquiring a semaphore. */
export interface PermitOptions {
  /** The number of permits to acquire, 1 to the capacity. Default: 1. */
  readonly permits?: number | undefined
}

/**
 * A lock whose holders share at most `capacity` permits. Waiters are granted in arrival order, so
 * small requests cannot starve a large one.
 */
export class Semaphore extends Lock<PermitOptions> {
  /** The total number of permits. */
  readonly capacity: number

  /** @internal */
  constructor(runtime: Runtime, name: string, capacity: number, settings: LeaseSettings) {
    checkInteger('capacity', capacity, 1, MAX_MS)
    const permits = (options: unknown) => parsePermits(name, capacity, options)
    super(runtime, { name, shape: { kind: 'semaphore', capacity }, permits }, settings)
    this.capacity = capacity
  }
}

function parsePermits(name: string, capacity: number, options: unknown): number {
  const permits: unknown = (options as PermitOptions | undefined)?.permits ?? 1
  const semaphore = `the capacity of semaphore ${quote(name)} (${capacity})`
  if (typeof permits !== 'number') {
    throw new TypeError(
      `permits must be a number from 1 to ${semaphore}, got ${formatValue(permits)}.`,
    )
  }
  if (!Number.isInteger(permits) || permits < 1 || permits > capacity) {
    throw new RangeError(
      `permits must be a whole number from 1 to ${semaphore}, got ${formatValue(permits)}.`,
    )
  }
  return permits
}

import { quote } from '../contract/errors.ts'
import { type LeaseSettings, MAX_MS, type PermitOptions } from '../options/options.ts'
import { checkInteger, formatValue, outOfRange } from '../options/validation.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { Lock } from './lock.ts'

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
  const isNumber = typeof permits === 'number'
  if (isNumber && Number.isInteger(permits) && permits >= 1 && permits <= capacity) return permits
  const range = `from 1 to the capacity of semaphore ${quote(name)} (${capacity})`
  throw isNumber
    ? outOfRange(`permits must be a whole number ${range}, got ${formatValue(permits)}.`)
    : new TypeError(`permits must be a number ${range}, got ${formatValue(permits)}.`)
}

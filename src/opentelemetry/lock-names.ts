import { diag } from '@opentelemetry/api'

/** Limits cardinality: the meter keeps every distinct name until the process exits. */
const MAX_NAMES = 100

/** Replaces all names beyond the limit. */
const OTHER = '_OTHER'

/** Maps a lock name to its telemetry attribute, or to `undefined` to omit it. */
export type LockNaming = (name: string) => string | undefined

/** Applies the `lockName` option. */
export class LockNames {
  readonly #naming: LockNaming | undefined
  readonly #seen = new Set<string>()

  constructor(naming: LockNaming | undefined) {
    this.#naming = naming
  }

  forSpan(name: string): string | undefined {
    try {
      const label: unknown = this.#naming?.(name)
      return typeof label === 'string' ? label : undefined
    } catch (error) {
      diag.error('holdfast: lockName failed', error)
      return undefined
    }
  }

  /** Applies the cardinality limit to a result of `forSpan`. */
  forMetric(label: string | undefined): string | undefined {
    if (label === undefined || this.#seen.has(label)) return label
    if (this.#seen.size >= MAX_NAMES) return OTHER
    this.#seen.add(label)
    return label
  }
}

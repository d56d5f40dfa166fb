import { ROOT_CONTEXT } from '@opentelemetry/api'
import type { RenewedEntry, RenewTrace } from '../core/contract/trace.ts'
import { ENGINE, errorAttributes, lockAttributes, RENEWAL_OUTCOME } from './attributes.ts'
import type { LockNames } from './lock-names.ts'
import type { Meters } from './meters.ts'

/** Records the duration of each renewal batch and the outcome for each lease in it. */
export class Renewals {
  readonly #meters: Meters
  readonly #names: LockNames

  constructor(meters: Meters, names: LockNames) {
    this.#meters = meters
    this.#names = names
  }

  end({ engine, error, places, tookMs = 0 }: RenewTrace): void {
    const attributes = { [ENGINE]: engine, ...errorAttributes(error) }
    // A batch serves many callers, so it belongs to no trace.
    this.#meters.renew.record(tookMs / 1000, attributes, ROOT_CONTEXT)
    for (const renewed of places) {
      if (!renewed.leased) continue
      const { name, shape } = renewed.place
      const label = this.#names.forMetric(this.#names.forSpan(name))
      const lock = lockAttributes(engine, shape.kind, label)
      const outcome = { [RENEWAL_OUTCOME]: outcomeOf(renewed) }
      this.#meters.renewals.add(1, { ...lock, ...outcome }, ROOT_CONTEXT)
    }
  }
}

function outcomeOf({ standing }: RenewedEntry): string {
  switch (standing?.state) {
    case 'held':
      return 'confirmed'
    case 'waiting':
    case 'absent':
      return 'refused'
    case 'unknown':
    case undefined:
      return 'unanswered'
    default:
      return standing satisfies never
  }
}

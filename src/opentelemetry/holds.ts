import {
  type Attributes,
  type Context,
  ROOT_CONTEXT,
  type Span,
  type Tracer,
  trace,
} from '@opentelemetry/api'
import { LeaseLostError } from '../core/contract/errors.ts'
import type { HoldTrace } from '../core/lease/traces.ts'
import type { Origin } from './acquires.ts'
import {
  errorAttributes,
  FENCE,
  HOLD_OUTCOME,
  lockAttributes,
  lossAttributes,
  PERMITS,
} from './attributes.ts'
import { recordFailure } from './failure.ts'
import type { LockNames } from './lock-names.ts'
import type { Meters } from './meters.ts'

/** Why a lease can be lost while it is held. */
const LOSSES = ['expired', 'overdue', 'refused'] as const

interface HoldSpan {
  readonly parent: Context
  readonly span: Span
  readonly measured: Attributes
  readonly named: boolean
}

/** Leases: a span each, how long they were held, how many there are, how many were lost. */
export class Holds {
  readonly #tracer: Tracer
  readonly #meters: Meters
  readonly #names: LockNames
  readonly #spans = new Map<HoldTrace, HoldSpan>()
  /** Locks whose losses are counted, as few as metrics keep names apart. */
  readonly #counted = new Set<string>()

  constructor(tracer: Tracer, meters: Meters, names: LockNames) {
    this.#tracer = tracer
    this.#meters = meters
    this.#names = names
  }

  /** The grant may have come in another context than the call's: `origin` says where that was. */
  start(hold: HoldTrace, origin: Origin | undefined): void {
    const { engine, lease } = hold
    const { fence, kind, name, permits } = lease
    const shown = this.#names.shown(name)
    const parent = origin?.parent ?? ROOT_CONTEXT
    const span = this.#tracer.startSpan(
      `hold ${kind}`,
      {
        attributes: {
          ...lockAttributes(engine, kind, shown),
          [PERMITS]: permits,
          [FENCE]: fence,
        },
        // Without a span around the call, the two would stand in traces of their own.
        links: origin === undefined ? [] : [{ context: origin.span.spanContext() }],
      },
      parent,
    )
    const measured = lockAttributes(engine, kind, this.#names.counted(shown))
    this.#countFromZero(measured)
    this.#spans.set(hold, { parent, span, measured, named: shown === name })
    this.#meters.leases.add(1, measured)
  }

  end(hold: HoldTrace): void {
    const open = this.#spans.get(hold)
    if (open === undefined) return
    try {
      this.#report(hold, open)
    } finally {
      // Also where a report fails: leases that are over must not pile up.
      this.#finish(hold, open)
    }
  }

  /** Ends what is under way: nothing more is heard of it. */
  stop(): void {
    for (const [hold, open] of this.#spans) this.#finish(hold, open)
  }

  #report({ error, heldMs = 0 }: HoldTrace, open: HoldSpan): void {
    const { parent, span, measured, named } = open
    const failure = errorAttributes(error)
    const outcome = { [HOLD_OUTCOME]: outcomeOf(error), ...failure }
    const within = trace.setSpan(parent, span)
    this.#meters.hold.record(heldMs / 1000, { ...measured, ...outcome }, within)
    if (error instanceof LeaseLostError) {
      this.#meters.losses.add(1, { ...measured, ...failure }, within)
    }
    span.setAttributes(outcome)
    recordFailure(span, error, named)
  }

  /** A count that begins with its first loss would hide that one: rates are of differences. */
  #countFromZero(measured: Attributes): void {
    const key = JSON.stringify(measured)
    if (this.#counted.has(key)) return
    this.#counted.add(key)
    for (const reason of LOSSES) {
      this.#meters.losses.add(0, { ...measured, ...lossAttributes(reason) })
    }
  }

  #finish(hold: HoldTrace, { span, measured }: HoldSpan): void {
    this.#spans.delete(hold)
    this.#meters.leases.add(-1, measured)
    span.end()
  }
}

function outcomeOf(error: unknown): string {
  if (error === undefined) return 'released'
  return error instanceof LeaseLostError ? 'lost' : 'unconfirmed'
}

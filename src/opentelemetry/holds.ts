import {
  type Attributes,
  type Context,
  ROOT_CONTEXT,
  type Span,
  type Tracer,
  trace,
} from '@opentelemetry/api'
import { LeaseLostError } from '../core/contract/errors.ts'
import type { HoldTrace } from '../core/runtime/traces.ts'
import type { Origin } from './acquires.ts'
import {
  errorAttributes,
  FENCE,
  HOLD_OUTCOME,
  lockAttributes,
  lossAttributes,
  PERMITS,
} from './attributes.ts'
import { recordFailure } from './errors.ts'
import type { LockNames } from './lock-names.ts'
import type { Meters } from './meters.ts'

const LOSS_REASONS = ['expired', 'overdue', 'refused'] as const

interface HoldSpan {
  readonly parent: Context
  readonly span: Span
  readonly metricAttributes: Attributes
  readonly exposesName: boolean
}

/** Records a span and the duration of each lease, and the numbers of held and lost leases. */
export class Holds {
  readonly #tracer: Tracer
  readonly #meters: Meters
  readonly #names: LockNames
  readonly #spans = new Map<HoldTrace, HoldSpan>()
  /** Attribute sets whose loss counters exist. Bounded by the limit on lock names in metrics. */
  readonly #seen = new Set<string>()

  constructor(tracer: Tracer, meters: Meters, names: LockNames) {
    this.#tracer = tracer
    this.#meters = meters
    this.#names = names
  }

  /** `origin` supplies the caller's context, because a grant can arrive in a different one. */
  start(hold: HoldTrace, origin: Origin | undefined): void {
    const { engine, lease } = hold
    const { fence, kind, name, permits } = lease
    const label = this.#names.forSpan(name)
    const parent = origin?.parent ?? ROOT_CONTEXT
    const span = this.#tracer.startSpan(
      `hold ${kind}`,
      {
        attributes: {
          ...lockAttributes(engine, kind, label),
          [PERMITS]: permits,
          [FENCE]: fence,
        },
        // Without a parent span, only this link connects the two traces.
        links: origin === undefined ? [] : [{ context: origin.span.spanContext() }],
      },
      parent,
    )
    const metricAttributes = lockAttributes(engine, kind, this.#names.forMetric(label))
    this.#initLossCounters(metricAttributes)
    this.#spans.set(hold, { parent, span, metricAttributes, exposesName: label === name })
    this.#meters.leases.add(1, metricAttributes)
  }

  end(hold: HoldTrace): void {
    const open = this.#spans.get(hold)
    if (open === undefined) return
    try {
      this.#report(hold, open)
    } finally {
      // Do not leak the span if reporting throws.
      this.#finish(hold, open)
    }
  }

  /** Ends all open spans. */
  stop(): void {
    for (const [hold, open] of this.#spans) this.#finish(hold, open)
  }

  #report({ error, heldMs = 0 }: HoldTrace, open: HoldSpan): void {
    const { parent, span, metricAttributes, exposesName } = open
    const failure = errorAttributes(error)
    const outcome = { [HOLD_OUTCOME]: outcomeOf(error), ...failure }
    const spanContext = trace.setSpan(parent, span)
    this.#meters.hold.record(heldMs / 1000, { ...metricAttributes, ...outcome }, spanContext)
    if (error instanceof LeaseLostError) {
      this.#meters.losses.add(1, { ...metricAttributes, ...failure }, spanContext)
    }
    span.setAttributes(outcome)
    recordFailure(span, error, exposesName)
  }

  /** Starts the counters at 0. Otherwise a rate query would miss the first loss. */
  #initLossCounters(metricAttributes: Attributes): void {
    const key = JSON.stringify(metricAttributes)
    if (this.#seen.has(key)) return
    this.#seen.add(key)
    for (const reason of LOSS_REASONS) {
      this.#meters.losses.add(0, { ...metricAttributes, ...lossAttributes(reason) })
    }
  }

  #finish(hold: HoldTrace, { span, metricAttributes }: HoldSpan): void {
    this.#spans.delete(hold)
    this.#meters.leases.add(-1, metricAttributes)
    span.end()
  }
}

function outcomeOf(error: unknown): string {
  if (error === undefined) return 'released'
  return error instanceof LeaseLostError ? 'lost' : 'unconfirmed'
}

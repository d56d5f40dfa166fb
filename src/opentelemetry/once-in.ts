import {
  type Context,
  context,
  type Span,
  SpanStatusCode,
  type Tracer,
  trace,
} from '@opentelemetry/api'
import { HoldfastError } from '../core/contract/errors.ts'
import type { OnceInTrace } from '../core/contract/trace.ts'
import {
  ACQUIRE_OUTCOME,
  errorAttributes,
  HOLD_OUTCOME,
  lockAttributes,
  WAITED,
} from './attributes.ts'
import { recordFailure } from './errors.ts'
import type { LockNames } from './lock-names.ts'
import type { Meters } from './meters.ts'

const KIND = 'once-in'

interface CallSpan {
  readonly parent: Context
  readonly span: Span
  readonly label: string | undefined
}

/** Records a span for each `onceIn` call, and the wait and hold durations that `once` has. */
export class OnceInCalls {
  readonly #tracer: Tracer
  readonly #meters: Meters
  readonly #names: LockNames
  readonly #spans = new Map<OnceInTrace, CallSpan>()

  constructor(tracer: Tracer, meters: Meters, names: LockNames) {
    this.#tracer = tracer
    this.#meters = meters
    this.#names = names
  }

  start(call: OnceInTrace): void {
    const label = this.#names.forSpan(call.key)
    const attributes = lockAttributes(call.engine, KIND, label)
    const parent = context.active()
    const span = this.#tracer.startSpan('onceIn', { attributes }, parent)
    this.#spans.set(call, { parent, span, label })
  }

  end(call: OnceInTrace): void {
    const open = this.#spans.get(call)
    if (open === undefined) return
    this.#spans.delete(call)
    try {
      this.#report(call, open)
    } finally {
      // Do not leak the span if reporting throws.
      open.span.end()
    }
  }

  /** Ends all open spans. */
  stop(): void {
    for (const { span } of this.#spans.values()) span.end()
    this.#spans.clear()
  }

  #report(call: OnceInTrace, { parent, span, label }: CallSpan): void {
    const { engine, key, waitedMs = 0, heldMs, outcome, error } = call
    const attributes = lockAttributes(engine, KIND, this.#names.forMetric(label))
    const spanContext = trace.setSpan(parent, span)
    const failure = errorAttributes(error)
    const wait =
      heldMs === undefined
        ? { [ACQUIRE_OUTCOME]: outcome, ...failure }
        : { [ACQUIRE_OUTCOME]: 'granted' }
    this.#meters.wait.record(waitedMs / 1000, { ...attributes, ...wait }, spanContext)
    span.setAttributes({ ...wait, [WAITED]: waitedMs / 1000 })
    if (heldMs !== undefined) {
      const hold = { [HOLD_OUTCOME]: outcome, ...failure }
      this.#meters.hold.record(heldMs / 1000, { ...attributes, ...hold }, spanContext)
      span.setAttributes(hold)
    }
    // A client's error may quote data, so it only sets the status.
    if (outcome === 'failed') span.setStatus({ code: SpanStatusCode.ERROR })
    // An error of the work may name another lock, which `lockName` may hide.
    const isOwn = outcome === 'failed' && error instanceof HoldfastError && error.lock === key
    recordFailure(span, error, isOwn && label === key)
  }
}

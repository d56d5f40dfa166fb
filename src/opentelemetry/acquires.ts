import {
  type Attributes,
  type Context,
  context,
  type Span,
  type Tracer,
  trace,
} from '@opentelemetry/api'
import { AcquireTimeoutError, HoldfastError } from '../core/contract/errors.ts'
import type { AcquireTrace } from '../core/runtime/traces.ts'
import {
  ACQUIRE_OUTCOME,
  AHEAD,
  errorAttributes,
  FENCE,
  JOINED_AHEAD,
  lockAttributes,
  PERMITS,
  RECOVERY_REMAINING,
  RECOVERY_SCOPE,
  WAITED,
} from './attributes.ts'
import { recordFailure } from './errors.ts'
import type { LockNames } from './lock-names.ts'
import type { Meters } from './meters.ts'

export interface Origin {
  /** The context that was active at the call site. */
  readonly parent: Context
  /** The acquire span. */
  readonly span: Span
}

interface AcquireSpan extends Origin {
  readonly metricAttributes: Attributes
  readonly exposesName: boolean
  isWaiting: boolean
}

/** Records a span and the wait duration for each acquire, and the number of waiters. */
export class Acquires {
  readonly #tracer: Tracer
  readonly #meters: Meters
  readonly #names: LockNames
  readonly #spans = new Map<AcquireTrace, AcquireSpan>()
  /** Kept after the acquire ends, for the span of its lease. */
  readonly #origins = new WeakMap<AcquireTrace, Origin>()

  constructor(tracer: Tracer, meters: Meters, names: LockNames) {
    this.#tracer = tracer
    this.#meters = meters
    this.#names = names
  }

  start(acquire: AcquireTrace): void {
    const { engine, kind, name, permits } = acquire
    const label = this.#names.forSpan(name)
    const attributes = { ...lockAttributes(engine, kind, label), [PERMITS]: permits }
    const parent = context.active()
    const span = this.#tracer.startSpan(`acquire ${kind}`, { attributes }, parent)
    const metricAttributes = lockAttributes(engine, kind, this.#names.forMetric(label))
    this.#spans.set(acquire, {
      parent,
      span,
      metricAttributes,
      exposesName: label === name,
      isWaiting: false,
    })
    this.#origins.set(acquire, { parent, span })
  }

  waiting(acquire: AcquireTrace): void {
    const open = this.#spans.get(acquire)
    if (open === undefined || open.isWaiting) return
    open.isWaiting = true
    this.#meters.waiters.add(1, open.metricAttributes)
  }

  recovering(acquire: AcquireTrace): void {
    const open = this.#spans.get(acquire)
    if (open === undefined || acquire.recovery === undefined) return
    const seconds = acquire.recovery.remainingMs / 1000
    const scope = { [RECOVERY_SCOPE]: acquire.recovery.scope }
    const spanContext = trace.setSpan(open.parent, open.span)
    this.#meters.recovery.record(seconds, { ...open.metricAttributes, ...scope }, spanContext)
    open.span.setAttributes({ ...scope, [RECOVERY_REMAINING]: seconds })
  }

  end(acquire: AcquireTrace): void {
    const open = this.#spans.get(acquire)
    if (open === undefined) return
    try {
      this.#report(acquire, open)
    } finally {
      // Do not leak the span if reporting throws.
      this.#finish(acquire, open)
    }
  }

  origin(acquire: AcquireTrace | undefined): Origin | undefined {
    return acquire && this.#origins.get(acquire)
  }

  /** Ends all open spans. */
  stop(): void {
    for (const [acquire, open] of this.#spans) this.#finish(acquire, open)
  }

  #report(acquire: AcquireTrace, open: AcquireSpan): void {
    const { parent, span, metricAttributes, exposesName } = open
    const { ahead, error, joinedAhead, result, waitedMs = 0 } = acquire
    const outcome = { [ACQUIRE_OUTCOME]: outcomeOf(acquire), ...errorAttributes(error) }
    const spanContext = trace.setSpan(parent, span)
    this.#meters.wait.record(waitedMs / 1000, { ...metricAttributes, ...outcome }, spanContext)
    span.setAttributes({
      ...outcome,
      [WAITED]: waitedMs / 1000,
      ...(joinedAhead === undefined ? {} : { [JOINED_AHEAD]: joinedAhead }),
      ...(ahead === undefined ? {} : { [AHEAD]: ahead }),
      ...(result ? { [FENCE]: result.fence } : {}),
    })
    recordFailure(span, error, exposesName)
  }

  #finish(acquire: AcquireTrace, { span, metricAttributes, isWaiting }: AcquireSpan): void {
    this.#spans.delete(acquire)
    if (isWaiting) this.#meters.waiters.add(-1, metricAttributes)
    span.end()
  }
}

function outcomeOf({ error, result, recovery }: AcquireTrace): string {
  if (result === null) return recovery ? 'recovering' : 'busy'
  if (result !== undefined) return 'granted'
  if (error instanceof AcquireTimeoutError) return 'timeout'
  // Any other error is the reason of the caller's signal.
  return error instanceof HoldfastError ? 'failed' : 'aborted'
}

import { type Span, SpanStatusCode } from '@opentelemetry/api'
import { HoldfastError } from '../core/contract/errors.ts'

/** Marks a span as failed. The message and stack contain the lock name, which may be private. */
export function recordFailure(span: Span, error: unknown, exposesName: boolean): void {
  if (!(error instanceof HoldfastError)) return
  const { code, name } = error
  span.recordException(exposesName ? error : { code, name, message: code })
  // The semantic conventions say that the description should not repeat `error.type`.
  span.setStatus({ code: SpanStatusCode.ERROR, ...(exposesName && { message: error.message }) })
}

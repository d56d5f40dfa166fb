import type { Lease } from '../../index.ts'
import { duration } from '../terminal/text.ts'
import type { RunOptions } from './options.ts'
import type { Session } from './session.ts'

/** Time reserved for SIGKILL to take effect before the lock can be granted again. */
export function killMarginMs({ ttlMs }: RunOptions): number {
  return Math.min(500, ttlMs / 10)
}

/** How long before lease expiry to send SIGTERM. The grace period may overlap the lock delay. */
export function stopLeadMs(options: RunOptions): number {
  return Math.max(0, options.graceMs - options.lockDelayMs) + killMarginMs(options)
}

interface LeaseListener {
  /** Called at the start and after each renewal, with the time until SIGTERM is due. */
  extend(stopInMs: number): void
  stop(reason: string): void
}

/** Decides when the command has to stop. Returns a function that ends the monitoring. */
export function monitorLease(
  lease: Lease,
  options: RunOptions,
  listener: LeaseListener,
): () => void {
  const leadMs = stopLeadMs(options)
  const intervalMs = Math.min(1000, options.ttlMs / 10)
  let reportedStopAt = Number.NEGATIVE_INFINITY
  let timer: NodeJS.Timeout | undefined
  const onLost = (): void => listener.stop(`the lease was lost (${describeLoss(lease)})`)
  const check = (): void => {
    const { remainingMs } = lease
    if (lease.signal.aborted) return
    const stopInMs = remainingMs - leadMs
    if (stopInMs <= 0) {
      listener.stop(`the lease could not be renewed and expires in ${duration(remainingMs)}`)
      return
    }
    const stopAt = performance.now() + stopInMs
    if (stopAt > reportedStopAt + 1) {
      reportedStopAt = stopAt
      listener.extend(stopInMs)
    }
    timer = setTimeout(check, Math.min(stopInMs, intervalMs))
  }
  if (lease.signal.aborted) onLost()
  lease.signal.addEventListener('abort', onLost, { once: true })
  check()
  return () => {
    clearTimeout(timer)
    lease.signal.removeEventListener('abort', onLost)
  }
}

function describeLoss(lease: Lease): string {
  const reason: unknown = lease.signal.reason
  const { reason: loss, blockedMs = 0 } = reason as { reason?: unknown; blockedMs?: number }
  if (blockedMs > 0) return `holdfast was stopped or suspended for at least ${duration(blockedMs)}`
  if (loss === 'refused') {
    return 'another client released, took over or deleted the lock, or the engine lost its data'
  }
  if (loss === 'expired') return 'no renewal was confirmed in time'
  return reason instanceof Error ? reason.message.replace(/\.$/, '') : String(reason)
}

/** Logs when renewals start failing and when they recover. Returns an unsubscribe function. */
export function logJeopardy(
  { holdfast, logger }: Session,
  lease: Lease,
  options: RunOptions,
): () => void {
  const { name: lock, identity: holder } = lease
  const quoted = JSON.stringify(lock)
  const offJeopardy = holdfast.on('jeopardy', ({ lease: { identity }, remainingMs, error }) => {
    if (identity !== holder) return
    const stopInMs = Math.max(0, remainingMs - stopLeadMs(options))
    const problem = error.message.replace(/\.$/, '')
    const message =
      `lock ${quoted}: the lease is at risk; unless a renewal succeeds, the command will be ` +
      `stopped in ${duration(stopInMs)} (${problem}).`
    logger.warn('jeopardy', message, { lock, remainingMs: Math.round(remainingMs) })
  })
  const offSecured = holdfast.on('secured', ({ lease: { identity } }) => {
    if (identity !== holder) return
    logger.warn('secured', `lock ${quoted}: the lease was renewed and is safe again.`, { lock })
  })
  return () => {
    offJeopardy()
    offSecured()
  }
}

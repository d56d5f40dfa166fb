import type { OnceInTrace } from '../../../core/contract/trace.ts'
import { monotonicMs } from '../../../system/timers.ts'
import { createTrace } from '../../../system/traces.ts'

const channel = createTrace<OnceInTrace>('holdfast:once-in')

/** Publishes a call on a diagnostics channel, which needs no Holdfast instance. */
export async function traced<T>(
  engine: string,
  key: string,
  call: (onClaim: () => void) => Promise<T>,
): Promise<T> {
  if (!channel.watched) return await call(() => {})
  const trace: OnceInTrace = { engine, key }
  const startedAt = monotonicMs()
  let claimedAt: number | undefined
  try {
    const result = await channel.begin(trace, () => call(() => (claimedAt = monotonicMs())))
    trace.outcome = claimedAt === undefined ? 'replayed' : 'stored'
    return result
  } catch (error) {
    trace.outcome = claimedAt === undefined ? 'failed' : 'undone'
    trace.error = error
    throw error
  } finally {
    const endedAt = monotonicMs()
    trace.waitedMs = (claimedAt ?? endedAt) - startedAt
    if (claimedAt !== undefined) trace.heldMs = endedAt - claimedAt
    channel.end(trace)
  }
}

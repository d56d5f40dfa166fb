import type { Clock } from '../../../core/contract/clock.ts'
import { responsiveNow } from '../../../core/timing/timeout.ts'
import { RedisFailure, type Transport } from '../clients/base/transport.ts'

/** A position in a primary's replication stream, and how many replicas should reach it. */
interface Position {
  readonly server: string
  readonly replicationId: string
  readonly offset: number
  readonly replicas: number
}

/** Short, because WAIT blocks the connection that all locks share. */
const WAIT_MS = 25

/** Without WAIT, replicas acknowledge once per second. */
export const MIN_REPLICATION_TIMEOUT_MS = 2000

/**
 * Resolves to the number of replicas that have every write up to the given position, once
 * all do or `withinMs` has passed. The count comes from INFO, which also identifies the server.
 * WAIT only makes replicas acknowledge sooner, so the ACL need not allow it.
 */
export async function awaitReplication(
  transport: Transport,
  { server, replicationId, offset, replicas }: Position,
  { clock, timeoutMs, withinMs }: { clock: Clock; timeoutMs: number; withinMs: number },
): Promise<number> {
  const routing = { server, timeoutMs: timeoutMs + WAIT_MS }
  const deadline = responsiveNow(clock) + withinMs
  for (;;) {
    const isLast = responsiveNow(clock) >= deadline
    await transport.command('wait', [replicas, WAIT_MS], routing).catch(ignoreRefusal)
    const info = String(await transport.command('info', ['replication'], routing))
    if (!info.includes(`master_replid:${replicationId}`)) {
      throw new RedisFailure('unavailable', true, 'the primary changed during replication')
    }
    const offsets = [...info.matchAll(/state=online,offset=(\d+)/g)]
    const confirmed = offsets.filter(([, reached]) => Number(reached) >= offset).length
    if (confirmed >= replicas || isLast) return confirmed
    await new Promise<void>((resolve) => clock.setTimer(resolve, WAIT_MS))
  }
}

function ignoreRefusal(error: unknown): void {
  if (!(error instanceof RedisFailure) || !['permission', 'other'].includes(error.kind)) throw error
}

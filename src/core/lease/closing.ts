import { type Clock, sleep } from '../contract/clock.ts'
import type { Engine } from '../contract/engine.ts'
import { quote } from '../contract/errors.ts'
import type { Finding } from '../contract/finding.ts'
import type { Warn } from '../options/option-names.ts'
import { waitAtMost } from '../timing/timeout.ts'
import type { KeepAlive } from './keep-alive.ts'
import type { Participant, Scheduler } from './scheduler.ts'

/** Left to expire, a longer lease would block its lock for too long after a deployment. */
const MAX_TTL_TO_EXPIRE_MS = 60_000

interface ClosingHost {
  readonly clock: Clock
  readonly engine: Pick<Engine, 'guarantees'>
  readonly scheduler: Pick<Scheduler, 'participants'>
  readonly closeTimeoutMs: number
  readonly warn: Warn
}

/**
 * Delays the release of each lease until its callback has settled, for at most half of
 * `closeTimeoutMs`. Call it just before the leases are shut down. See "Closing" in
 * docs/internals/core.md.
 */
export async function awaitCallbacks(host: ClosingHost, isGraceful: boolean): Promise<void> {
  const { clock, engine, scheduler, closeTimeoutMs } = host
  const working = scheduler.participants.filter(isWorking)
  // No other process needs protection, and under fake timers the wait would never end.
  if (working.length === 0 || !engine.guarantees.shared) return
  const mustRelease = (lease: KeepAlive): boolean =>
    !isGraceful || lease.entry.ttlMs > MAX_TTL_TO_EXPIRE_MS
  const settled = working.map((lease) => lease.whenCallbacksSettle())
  const waiting = waitAtMost(clock, Promise.all(settled), closeTimeoutMs / 2)
  for (const [index, lease] of working.entries()) {
    const mayRelease = (): boolean => !lease.isWorking || mustRelease(lease)
    lease.mayRelease = Promise.race([settled[index], waiting]).then(mayRelease)
  }
  await waiting
  const unfinished = working.filter(isWorking)
  const released = unfinished.filter(mustRelease)
  if (unfinished.length === 0) return
  // An overlap matters more than a delay, so the one warning is about the released locks, if any.
  host.warn(released.length > 0 ? finding(released, true) : finding(unfinished, false))
  // A warning is printed asynchronously, and `process.exit` often follows `close`.
  await sleep(clock, 0)
}

function isWorking(participant: Participant): participant is KeepAlive {
  return (participant as Partial<KeepAlive>).isWorking === true
}

function finding(leases: readonly KeepAlive[], isReleased: boolean): Finding {
  const { name } = (leases[0] as KeepAlive).entry
  const others = leases.length > 1 ? ` and ${leases.length - 1} more` : ''
  return {
    code: 'closed-during-work',
    severity: 'warning',
    seen: `close() stopped waiting for a callback that is still running, under lock ${quote(name)}${others}.`,
    endangers: isReleased
      ? 'The lock was released, so that work can overlap with the next holder.'
      : 'The lock stays held until its lease expires, and an exit cuts that work short.',
    advice:
      'Call close({ finishMs }) with enough time for the work, and make the work stop when its signal aborts.',
  }
}

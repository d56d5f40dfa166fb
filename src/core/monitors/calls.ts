import { OverloadError } from '../contract/errors.ts'
import { isUnlimited } from '../options/options.ts'
import type { Call, MonitorHost } from './host.ts'
import type { LongWaitMonitor, UnlimitedWait } from './long-waits.ts'
import { noticePublisher } from './notice-publisher.ts'
import type { LocalQueue, SaturationMonitor } from './saturation.ts'

interface Monitors extends MonitorHost {
  readonly longWaits: LongWaitMonitor
  readonly saturation: SaturationMonitor
}

/** What the monitors know about a call that has had to wait. */
export interface Watch {
  readonly queue: LocalQueue
  readonly unlimitedWait: UnlimitedWait | undefined
}

/** Notifies the monitors that a call has to wait. */
export function watchCall(host: Monitors, call: Call): Watch {
  const { entry, request } = call
  noticePublisher(host).start()
  // The candidates of a healthy election wait indefinitely.
  const isExpected = isUnlimited(request.policy) || entry.shape.kind === 'election'
  const isWatched = isUnlimited(request) && !isExpected
  const unlimitedWait = isWatched ? host.longWaits.watch(entry.name) : undefined
  return { queue: host.saturation.join(call), unlimitedWait }
}

/** Notifies the monitors that a call has ended. They may add a hint to its error. */
export function unwatchCall(
  { longWaits, saturation }: Monitors,
  call: Call,
  watch: Watch | undefined,
  outcome: { readonly result?: unknown; readonly error?: unknown },
): void {
  if (outcome.result === undefined) {
    if (watch === undefined) saturation.onRefused(call)
    if (outcome.error instanceof OverloadError) saturation.explain(outcome.error, call)
  }
  if (watch === undefined) return
  if (outcome.result) saturation.onGranted(watch.queue, call, watch.unlimitedWait !== undefined)
  longWaits.unwatch(watch.unlimitedWait)
  saturation.leave(watch.queue, call)
}

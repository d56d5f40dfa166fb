import { sleep } from '../contract/clock.ts'
import type { Recovery } from '../contract/engine.ts'
import { MAX_PAUSE_MS } from '../contract/recovery.ts'
import type { HolderReport, LockReport, WaiterReport } from '../contract/report.ts'
import { RESERVED_TOKENS } from '../handover/rules.ts'
import { type ForceReleaseOptions, parseSignal } from '../options/options.ts'
import { checkObject, formatValue } from '../options/validation.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { anySignal } from '../util/abort.ts'
import { endLockRecovery, evictHolder, inspect } from './inspection.ts'
import { mayReturn } from './missing-lease.ts'

const POLL_MS = 250

/** Allows for the server's rounding, so that a new lease never seems older than the call. */
const AGE_MARGIN_MS = 20

/** The result of `holdfast.forceRelease`. */
export interface BreakReport {
  readonly name: string
  /** The holders that were removed, as inspected just before. */
  readonly broken: readonly HolderReport[]
  /** The lock's own recovery pause, if this call ended it. */
  readonly endedRecovery?: Recovery
  /** Set if the lock is still recovering, so that a holder can still return. */
  readonly recovery?: Recovery
}

/** What only the CLI and the web UI can ask for. */
export interface ReleaseDetails {
  /** Spares a minimum hold or lock delay, which keeps the fencing token of its lease. */
  readonly leasesOnly?: boolean
  /** With `false`, it removes only the holders that are there now, even in a recovery pause. */
  readonly waits?: boolean
}

/**
 * Targets each holder by identity or fencing token, so that a later grant is never affected. It
 * repeats while a target may return, because that would undo the release.
 */
export async function forceRelease(
  runtime: Runtime,
  name: string,
  options: ForceReleaseOptions,
  { leasesOnly = false, waits = true }: ReleaseDetails = {},
): Promise<BreakReport> {
  const only = parseOnlyOption(options)
  const signal = parseSignal(options)
  signal?.throwIfAborted()
  const { clock, stopping } = runtime
  const startedAt = clock.now()
  const isNamed = ({ identity, fence }: { identity: string; fence?: number }): boolean =>
    only === undefined || only.has(identity) || (fence !== undefined && only.has(fence))
  const isTarget = (entry: HolderReport | WaiterReport): boolean =>
    isNamed(entry) || isNamed(entry.about.standsInFor ?? entry)
  const isLeaseNamed = (lock: LockReport, holder: HolderReport): boolean => {
    const { identity } = holder
    const fence = runtime.handovers.latestToken(name, identity) ?? tokenAfterHandover(lock, holder)
    return isNamed({ identity, fence })
  }
  // A reclaimed lease keeps its age, so a younger one was granted after this call.
  const isEarlier = ({ heldMs, about }: HolderReport): boolean =>
    only !== undefined ||
    heldMs > clock.now() - startedAt + AGE_MARGIN_MS ||
    about.standsInFor !== undefined
  let report: BreakReport = { name, broken: [] }

  /** Resolves to whether a target may still return. */
  const releaseHolders = async (isRepeat: boolean): Promise<boolean> => {
    const lock = await inspect(runtime, name)
    if (lock !== null) {
      const targets = lock.holders.filter(
        (holder) =>
          (isTarget(holder) || isLeaseNamed(lock, holder)) &&
          (!leasesOnly || holder.identity !== '') &&
          (!isRepeat || isEarlier(holder)),
      )
      report = withBroken(report, await evictHolders(runtime, lock, targets))
      if (only === undefined && !report.endedRecovery && (await endLockRecovery(runtime, lock))) {
        report = { ...report, endedRecovery: lock.recovery as Recovery }
        // The pause may have held back a stand-in, or hidden one of the whole server.
        return await releaseHolders(true)
      }
    }
    const { recovery: _, ...rest } = report
    report = { ...rest, ...(lock?.recovery && { recovery: lock.recovery }) }
    // The pause of a single lock can last an hour.
    return lock?.recovery?.scope !== 'lock' && mayReturn(lock, isTarget)
  }

  if (!(await releaseHolders(false)) || !waits) return report
  const [stop, dispose] = anySignal(signal ? [signal, stopping] : [stopping])
  try {
    // A run that learns of its loss as the pause ends needs a moment to queue its stand-in.
    for (let quietPolls = 0; quietPolls < 2 && clock.now() - startedAt < MAX_PAUSE_MS;) {
      await sleep(clock, POLL_MS, stop)
      quietPolls = (await releaseHolders(true)) ? 0 : quietPolls + 1
    }
  } catch (error) {
    if (!stopping.aborted) throw error
  } finally {
    dispose()
  }
  return report
}

/** The token that a holder's lease has if it is part of a turn, which reserves further tokens. */
export function tokenAfterHandover(
  { kind }: Pick<LockReport, 'kind'>,
  { identity, fence }: HolderReport,
): number {
  return kind === 'mutex' && identity !== '' ? fence - RESERVED_TOKENS : fence
}

/** Resolves to the holders that still existed. */
async function evictHolders(
  runtime: Runtime,
  lock: LockReport,
  holders: readonly HolderReport[],
): Promise<HolderReport[]> {
  const removed = await Promise.all(holders.map((holder) => evictHolder(runtime, lock, holder)))
  return holders.filter((_, index) => removed[index])
}

/** A lease that returned and was removed again is listed once. */
function withBroken(report: BreakReport, removed: readonly HolderReport[]): BreakReport {
  const isNew = ({ identity, fence }: HolderReport): boolean =>
    !report.broken.some((each) => each.identity === identity && each.fence === fence)
  return { ...report, broken: [...report.broken, ...removed.filter(isNew)] }
}

function parseOnlyOption(options: ForceReleaseOptions): ReadonlySet<string | number> | undefined {
  checkObject('options', options)
  const only: unknown = options.only
  if (only === undefined) return undefined
  if (!Array.isArray(only)) throw new TypeError(`only must be an array, got ${formatValue(only)}.`)
  for (const selector of only as unknown[]) {
    if (typeof selector === 'string' && selector !== '') continue
    if (typeof selector === 'number' && Number.isSafeInteger(selector) && selector > 0) continue
    throw new TypeError(
      `only must contain identities or fencing tokens, got ${formatValue(selector)}.`,
    )
  }
  return new Set(only as (string | number)[])
}

import { setTimeout as sleep } from 'node:timers/promises'
import { redact } from '../../core/status/redact.ts'
import { EngineError, type HolderReport, type JobRun } from '../../index.ts'
import { effectiveLockDelayMs } from './acquire.ts'
import type { RunOptions } from './options.ts'
import type { Session } from './session.ts'

const POLL_MS = 200

/** A retry at the very end of a minimum hold still has to exclude other retries. */
const MIN_RETRY_HOLD_MS = 5000

interface LastRun {
  readonly run: JobRun
  /** The lease or minimum hold by which the run keeps the lock, if it still does. */
  readonly holder: HolderReport | undefined
}

/** Resolves to `undefined` if there is no history, or if the lock has another holder by now. */
async function findLastRun({ holdfast }: Session, name: string): Promise<LastRun | undefined> {
  const report = await holdfast.readJob(name).catch((error: unknown) => {
    // The engine, its schema or the permissions may not allow a history.
    if (error instanceof EngineError && error.transient) throw error
  })
  const run = report?.runs[0]
  if (run === undefined) return undefined
  const holder = (await holdfast.inspect(name))?.holders[0]
  return holder === undefined || belongsTo(holder, run) ? { run, holder } : undefined
}

/** A minimum hold that PostgreSQL restores after a crash has its owner, but no fencing token. */
function belongsTo({ fence, about }: HolderReport, run: JobRun): boolean {
  return fence === 0 ? about.host === run.host && about.pid === run.pid : fence === run.fence
}

/** Selects the hold by fencing token or identity, so that a concurrent retry keeps its lease. */
async function endMinimumHold({ holdfast }: Session, name: string, run: JobRun): Promise<void> {
  const { broken } = await holdfast.forceRelease(name, { only: [run.fence] })
  if (broken.length > 0) return
  const { runtime, engine } = holdfast
  const request = holdfast.mutex(name).request(runtime, undefined)
  const entry = runtime.createEntry({ ...request, identity: run.identity })
  await runtime.requests.release(() => engine.release(entry, { force: true }), entry.name)
}

function describe({ outcome, host, error }: JobRun): string {
  const what = outcome === 'failed' ? 'failed' : 'was interrupted'
  return `this period's run ${what} on ${host}${error === undefined ? '' : ` (${redact(error)})`}`
}

/** Keeps the exit code 0 of a skipped command from passing for the job's success. */
export async function warnIfRunFailed(session: Session, lock: string): Promise<void> {
  const run = (await findLastRun(session, lock).catch(() => undefined))?.run
  if (run === undefined || run.outcome === 'succeeded' || run.outcome === 'running') return
  const advice = 'The command was skipped; use --retry-failed to run it again.'
  const message = `warning: lock ${JSON.stringify(lock)}: ${describe(run)}. ${advice}`
  session.logger.warn('warning', message, { lock })
}

/**
 * Removes the minimum hold of a failed or killed run, and resolves to the options of its retry.
 * Resolves to `undefined` if the run succeeded or is in progress.
 */
export async function clearFailedRun(
  session: Session,
  options: RunOptions,
): Promise<RunOptions | undefined> {
  const { holdfast, logger, signals } = session
  const { name: lock } = options
  const ended = await findEndedRun(session, lock)
  if (ended === undefined || ended.run.outcome === 'succeeded') return undefined
  const { run, holder } = ended
  logger.verbose('retrying', `lock ${JSON.stringify(lock)}: ${describe(run)}; retrying.`, { lock })
  if (holder !== undefined) {
    if (run.outcome === 'interrupted') {
      // The forced release also cancels the lock delay, in which the command may still be stopping.
      await sleep(effectiveLockDelayMs(holdfast, options), null, { signal: signals.abortSignal })
    }
    await endMinimumHold(session, lock, run)
  }
  // A full minimum hold from now could reach into the next tick.
  const minHoldMs = Math.min(options.minHoldMs, Math.max(holder?.ttlMs ?? 0, MIN_RETRY_HOLD_MS))
  return { ...options, minHoldMs: Math.ceil(minHoldMs), retryOf: run }
}

/** A killed holder looks like a live one, so this waits until the lease is renewed or has ended. */
async function findEndedRun(session: Session, name: string): Promise<LastRun | undefined> {
  for (let previousTtlMs = Number.POSITIVE_INFINITY; ; ) {
    const last = await findLastRun(session, name)
    if (last === undefined) return undefined
    const { run, holder } = last
    if (!holder?.identity && run.outcome !== 'running') return last
    if (holder?.identity && holder.ttlMs > previousTtlMs) return undefined
    previousTtlMs = holder?.ttlMs ?? previousTtlMs
    await sleep(POLL_MS, null, { signal: session.signals.abortSignal })
  }
}

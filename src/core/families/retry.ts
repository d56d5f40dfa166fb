/**
 * `retryFamily`. A failed job does not hold its mutex, so its request goes straight into its history.
 * Thousands of requests would not fit in the shared record of controls.
 */

import { sleep } from '../contract/clock.ts'
import { AcquireTimeoutError, timeoutDetails } from '../contract/errors.ts'
import {
  CONTROLS_NAME,
  type ControlsMutex,
  isPaused,
  MUTEX_TIMEOUT_MS,
  nextControlsRevision,
  readControlsSnapshot,
  type SharedControls,
  withControls,
} from '../jobs/controls.ts'
import { familyOf, writeFamily } from '../jobs/family-state.ts'
import {
  failedRun,
  findRequest,
  type History,
  hasFailed,
  markInterrupted,
  newRequest,
  offOf,
  readHistory,
  writeHistory,
} from '../jobs/history.ts'
import { knownEndOf, lastAttempt, tickToRerun, withoutCancelled } from '../jobs/owed.ts'
import { BATCH_SIZE, listNames, readCheckedHistory } from '../jobs/stored-jobs.ts'
import type { Lease } from '../lease/lease.ts'
import { optionNames } from '../options/option-names.ts'
import { parseSignal } from '../options/options.ts'
import { type ExactTime, timeOf } from '../options/time.ts'
import { checkName, checkObject, formatValue } from '../options/validation.ts'
import { refusedWriteError } from '../records/records.ts'
import type { Runtime } from '../runtime/runtime.ts'

/** Options of `holdfast.retryFamily`. */
export interface RetryFamilyOptions {
  /** A `Date`, a `Temporal.Instant` or Unix milliseconds. Runs that failed before this time are not repeated. */
  readonly since: Date | ExactTime | number
  /** Stops storing further requests. Those that have been stored still run. */
  readonly signal?: AbortSignal | undefined
}

/** The result of `holdfast.retryFamily`. */
export interface RetryFamilyResult {
  /** The number of recorded jobs in the family. If it is 0, the name may be wrong. */
  readonly jobs: number
  /** The number of failed ticks that now have a request, including any that already had one. */
  readonly requested: number
  /**
   * The number of other ticks that have failed since `since`, and that this call does not repeat:
   * a later tick has run, or the job is paused, off or running.
   */
  readonly skipped: number
}

/** The totals of a `retryFamily` so far. */
export interface RetryProgress extends RetryFamilyResult {
  /** How many of the skipped ticks are running again. */
  readonly running: number
  /** How many of the `total` names have been checked. */
  readonly checked: number
  readonly total: number
  /** The last of those names. Another call can continue after it. */
  readonly last: string
}

/** Creates a mutex without the application's lease defaults. */
type OpenMutex = (name: string) => ControlsMutex

/** What only the CLI and the web UI can ask for. */
export interface RetryDetails {
  /** Continues an earlier call, after this name. */
  readonly after?: string | undefined
  /** A job that has had a request with this id gets no other. */
  readonly requestId?: number | undefined
  /** Skips an interrupted run whose function has returned. */
  readonly sparesReturned?: boolean | undefined
}

interface Call extends Omit<RetryDetails, 'after'> {
  readonly runtime: Runtime
  readonly open: OpenMutex
  readonly family: string
  readonly since: number
  readonly signal: AbortSignal | undefined
}

/** What became of a job's latest failure. An error means that its mutex was unavailable. */
type Outcome = 'requested' | 'skipped' | 'none' | AcquireTimeoutError

interface JobResult {
  readonly outcome: Outcome
  /** The number of the job's other failed ticks, which are not repeated. */
  readonly others: number
  /** Whether one of those is running again. */
  readonly isRerunning?: boolean
}

const OPTION_NAMES = optionNames<RetryFamilyOptions>('retryFamily', { since: true, signal: true })

const LOCKED_POLL_MS = 200

const LOCKED_ADVICE =
  'This job has failed, but its rerun cannot be requested while its lock is unavailable. Jobs with free locks have their requests. Repeat the call before you resume the family'

/** Allows for the difference between the caller's clock and the engine's. */
const MAX_SKEW_MS = 60_000

/** A number that is further in the past is a duration or Unix seconds, and would select everything. */
const MAX_AGE_MS = 20 * 365 * 86_400_000

export async function retryFamily(
  open: OpenMutex,
  family: string,
  options: RetryFamilyOptions,
): Promise<RetryFamilyResult> {
  let result: RetryFamilyResult = { jobs: 0, requested: 0, skipped: 0 }
  for await (const { jobs, requested, skipped } of retryInBatches(open, family, options)) {
    result = { jobs, requested, skipped }
  }
  return result
}

/** Checks the names that sort after `after`. It holds no lock between two batches. */
export async function* retryInBatches(
  open: OpenMutex,
  family: string,
  options: RetryFamilyOptions,
  { after = '', ...details }: RetryDetails = {},
): AsyncGenerator<RetryProgress> {
  const { runtime } = open(CONTROLS_NAME)
  checkName(family)
  const since = await parseSince(runtime, options)
  const call = { runtime, open, family, since, ...details, signal: parseSignal(options) }
  call.signal?.throwIfAborted()
  const names = (await listNames(runtime, `${family}:`)).filter((name) => name > after)
  const totals = { jobs: 0, requested: 0, skipped: 0, running: 0 }
  let locked: AcquireTimeoutError | undefined
  for (let offset = 0; offset < names.length; offset += BATCH_SIZE) {
    const batch = names.slice(offset, offset + BATCH_SIZE)
    // One locked job must not keep the others from their reruns, so the call waits only once.
    const results = await settleBatch(call, batch, locked ? 0 : MUTEX_TIMEOUT_MS)
    for (const { outcome, others, isRerunning = false } of results) {
      if (outcome instanceof AcquireTimeoutError) locked ??= outcome
      totals.jobs += 1
      totals.requested += Number(outcome === 'requested')
      totals.skipped += others + Number(outcome === 'skipped')
      totals.running += Number(isRerunning)
    }
    const last = batch.at(-1) as string
    // A caller that continued after `last` would never learn of the locked job.
    if (!locked) yield { ...totals, checked: offset + batch.length, total: names.length, last }
  }
  if (locked) {
    const details = { ...timeoutDetails(locked), advice: LOCKED_ADVICE }
    throw new AcquireTimeoutError(locked.lock as string, MUTEX_TIMEOUT_MS, details)
  }
}

/** Resolves to one result for each job of the family. It retries those whose mutex is unavailable. */
async function settleBatch(call: Call, names: string[], timeoutMs: number): Promise<JobResult[]> {
  const { runtime, family, since, signal } = call
  const deadline = runtime.clock.now() + timeoutMs
  const results = new Map<string, JobResult>()
  for (let pending = names; ;) {
    signal?.throwIfAborted()
    const candidates = new Map<string, number>()
    const check = async (name: string): Promise<void> => {
      const { history } = await readCheckedHistory(runtime, name)
      // A plain job or another family can have a name with the same prefix.
      if (history?.row?.family !== family) return void results.delete(name)
      const failures = failedTicks(history, since)
      const isRerunning = history.runs.some(
        ({ outcome, tick }) => outcome === 'running' && failures.includes(tick),
      )
      if (selectTick(history, call) !== undefined) candidates.set(name, failures.length - 1)
      else results.set(name, { outcome: 'none', others: failures.length, isRerunning })
    }
    await Promise.all(pending.map(check))
    for (const [name, outcome] of await requestReruns(call, [...candidates.keys()])) {
      results.set(name, { outcome, others: candidates.get(name) as number })
    }
    pending = pending.filter((name) => results.get(name)?.outcome instanceof AcquireTimeoutError)
    if (pending.length === 0 || runtime.clock.now() >= deadline) return [...results.values()]
    await sleep(runtime.clock, LOCKED_POLL_MS, signal)
  }
}

async function parseSince(runtime: Runtime, options: RetryFamilyOptions): Promise<number> {
  const example = 'For the last hour, pass { since: Date.now() - 3_600_000 }.'
  if (options === undefined) throw new TypeError(`retryFamily() needs the option since. ${example}`)
  checkObject('options', options)
  runtime.checkOptionNames(options, OPTION_NAMES)
  const { since } = options
  const time = typeof since === 'number' ? since : timeOf(since)
  if (!Number.isFinite(time)) {
    const got = formatValue(since)
    throw new TypeError(
      `since must be a Date, a Temporal.Instant or Unix milliseconds, got ${got}. ${example}`,
    )
  }
  const { nowMs } = await readControlsSnapshot(runtime)
  if (time > nowMs + MAX_SKEW_MS) {
    throw new RangeError(`since is in the future, got ${time}. ${example}`)
  }
  if (time !== 0 && time < nowMs - MAX_AGE_MS) {
    const all = 'For failures of any age, pass 0.'
    throw new RangeError(`since is over 20 years ago, got ${time}. ${example} ${all}`)
  }
  return time
}

/** The ticks whose last finished attempt has failed at `since` or later. */
function failedTicks(history: History, since: number): number[] {
  const ended = history.runs.filter(({ outcome }) => outcome !== 'running')
  return ended
    .filter((run) => hasFailed(run) && run === lastAttempt(ended, run.tick))
    .filter((run) => knownEndOf(history, run) >= since)
    .map(({ tick }) => tick)
}

/** Only a job's latest failure is repeated, because a later run may have done an earlier one's work. */
function selectTick(
  history: History,
  { since, sparesReturned }: Pick<Call, 'since' | 'sparesReturned'>,
): number | undefined {
  if (offOf(history) || history.runs[0]?.outcome === 'running') return undefined
  if (sparesReturned && failedRun(history.runs)?.returned) return undefined
  const tick = tickToRerun(history.runs)
  return failedTicks(history, since).find((each) => each === tick)
}

/**
 * It holds the mutex of the shared record throughout. A pause that was stored meanwhile could get an
 * earlier revision than the request, and would then never be copied into the history. Other controls
 * wait for that mutex, so it does not wait for a job's.
 */
async function requestReruns(call: Call, names: readonly string[]): Promise<[string, Outcome][]> {
  if (names.length === 0) return []
  const { runtime, open, family, signal } = call
  const requestAll = async (controlsLease: Lease): Promise<[string, Outcome][]> => {
    const snapshot = await readControlsSnapshot(runtime)
    const batch = { ...call, controlsLease, shared: snapshot.shared }
    let mayHaveRequests = false
    const request = (lease: Lease): Promise<Outcome> => {
      mayHaveRequests = true
      return requestRerun(batch, lease)
    }
    const requests = names.map(async (name): Promise<[string, Outcome]> => {
      try {
        return [name, await open(name).run(request, { timeoutMs: 0 })]
      } catch (error) {
        if (error instanceof AcquireTimeoutError) return [name, error]
        throw error
      }
    })
    // Even after an error, processes must learn of the requests that were stored.
    await Promise.allSettled(requests)
    if (mayHaveRequests) {
      const before = familyOf(snapshot.shared, family).retriedAt ?? 0
      const retriedAt = Math.max(snapshot.nowMs, before + 1)
      await writeFamily(runtime, controlsLease, snapshot, [family, { retriedAt }])
    }
    return await Promise.all(requests)
  }
  return await open(CONTROLS_NAME).run(requestAll, { timeoutMs: MUTEX_TIMEOUT_MS, signal })
}

interface Batch extends Call {
  readonly controlsLease: Lease
  /** As read under that lease. */
  readonly shared: SharedControls
}

async function requestRerun(
  { runtime, controlsLease, shared, since, requestId, sparesReturned }: Batch,
  lease: Lease,
): Promise<Outcome> {
  const { history: stored, nowMs } = await readHistory(runtime, lease.name)
  if (stored === undefined) return 'none'
  const history = withControls(stored, shared.get(lease.name))
  const { controls } = withoutCancelled(history)
  if (findRequest(history, requestId) !== undefined) return 'requested'
  // A killed run is stored unchanged, so that a process with the schedule still reports it.
  const ended = { ...history, runs: markInterrupted(history.runs) }
  const tick = selectTick(ended, { since, sparesReturned })
  if (tick === undefined) return failedTicks(ended, since).length > 0 ? 'skipped' : 'none'
  if (isPaused(controls)) return 'skipped'
  const pending = controls?.requests ?? []
  if (pending.some((request) => request.tick === tick)) return 'requested'
  // The revision is from before any later holder's, if the lease has lasted until now.
  controlsLease.assertHeld()
  const revision = nextControlsRevision(controls, nowMs)
  const requests = [...pending, newRequest(revision, tick, requestId)]
  const next = { ...history, controls: { ...controls, revision, requests } }
  if (!(await writeHistory(runtime, lease, next, nowMs))) throw refusedWriteError(lease)
  return 'requested'
}

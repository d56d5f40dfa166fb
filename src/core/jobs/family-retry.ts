/**
 * `retryFamily`. A failed job does not hold its mutex, so its request goes straight into its history.
 * Thousands of requests would not fit in the shared record of controls.
 */
import { AcquireTimeoutError } from '../contract/errors.ts'
import type { Lease } from '../lease/lease.ts'
import { optionNames } from '../options/option-names.ts'
import { parseSignal } from '../options/options.ts'
import { checkName, checkObject, formatValue } from '../options/validation.ts'
import { refusedWriteError } from '../records/records.ts'
import type { Runtime } from '../runtime/runtime.ts'
import {
  CONTROLS_NAME,
  type ControlsMutex,
  isPaused,
  MUTEX_TIMEOUT_MS,
  nextControlsRevision,
  readControlsSnapshot,
  type SharedControls,
  withControls,
} from './controls.ts'
import { familyOf, writeFamily } from './family-state.ts'
import {
  type History,
  hasFailed,
  MAX_CLOCK_STEP_MS,
  markInterrupted,
  offOf,
  readHistory,
  writeHistory,
} from './history.ts'
import { knownEndOf, lastAttempt, tickToRerun, withoutCancelled } from './owed.ts'
import { BATCH_SIZE, listNames, readCheckedHistory } from './reports.ts'

/** Options of `holdfast.retryFamily`. */
export interface RetryFamilyOptions {
  /** A `Date` or Unix milliseconds. Runs that failed before this time are not repeated. */
  readonly since: Date | number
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
  /** How many of the `total` names have been checked. */
  readonly checked: number
  readonly total: number
  /** The last of those names. Another call can continue after it. */
  readonly last: string
}

/** Creates a mutex without the application's lease defaults. */
type OpenMutex = (name: string) => ControlsMutex

const OPTION_NAMES = optionNames<RetryFamilyOptions>('retryFamily', { since: true, signal: true })

/** It outlasts another process's step, but not a run. Other controls wait meanwhile. */
const JOB_MUTEX_TIMEOUT_MS = 1000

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
  after = '',
): AsyncGenerator<RetryProgress> {
  const { runtime } = open(CONTROLS_NAME)
  checkName(family)
  const since = await parseSince(runtime, options)
  const signal = parseSignal(options)
  signal?.throwIfAborted()
  const names = (await listNames(runtime, `${family}:`)).filter((name) => name > after)
  let [jobs, requested, skipped] = [0, 0, 0]
  for (let offset = 0; offset < names.length; offset += BATCH_SIZE) {
    signal?.throwIfAborted()
    const batch = names.slice(offset, offset + BATCH_SIZE)
    const candidates: string[] = []
    const check = async (name: string): Promise<void> => {
      const { history } = await readCheckedHistory(runtime, name, true)
      // A plain job or another family can have a name with the same prefix.
      if (history?.row?.family !== family) return
      jobs += 1
      const tick = selectTick(history, since)
      if (tick !== undefined) candidates.push(name)
      skipped += failedTicks(history, since).filter((each) => each !== tick).length
    }
    await Promise.all(batch.map(check))
    const outcomes = await requestReruns(open, family, candidates, since, signal)
    requested += outcomes.filter((outcome) => outcome === 'requested').length
    skipped += outcomes.filter((outcome) => outcome === 'skipped').length
    const checked = offset + batch.length
    yield { jobs, requested, skipped, checked, total: names.length, last: batch.at(-1) as string }
  }
}

async function parseSince(runtime: Runtime, options: RetryFamilyOptions): Promise<number> {
  const example = 'For the last hour, pass { since: Date.now() - 3_600_000 }.'
  if (options === undefined) throw new TypeError(`retryFamily() needs the option since. ${example}`)
  checkObject('options', options)
  runtime.warnUnknownOptions(options, OPTION_NAMES)
  const { since } = options
  const time = since !== null && typeof since === 'object' ? Number(since) : since
  if (!Number.isFinite(time)) {
    const got = formatValue(since)
    throw new TypeError(`since must be a Date or Unix milliseconds, got ${got}. ${example}`)
  }
  const { nowMs } = await readControlsSnapshot(runtime)
  if (time > nowMs + MAX_CLOCK_STEP_MS) {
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
function selectTick(history: History, since: number): number | undefined {
  if (offOf(history) || history.runs[0]?.outcome === 'running') return undefined
  const tick = tickToRerun(history.runs)
  return failedTicks(history, since).find((each) => each === tick)
}

/** `repaired`: the tick has succeeded, or its history is gone, since the read without the mutex. */
type Outcome = 'requested' | 'skipped' | 'repaired'

/**
 * It holds the mutex of the shared record throughout. A pause that was stored meanwhile could get an
 * earlier revision than the request, and would then never be copied into the history.
 */
async function requestReruns(
  open: OpenMutex,
  family: string,
  names: readonly string[],
  since: number,
  signal: AbortSignal | undefined,
): Promise<Outcome[]> {
  if (names.length === 0) return []
  const mutex = open(CONTROLS_NAME)
  const { runtime } = mutex
  const requestAll = async (controlsLease: Lease): Promise<Outcome[]> => {
    const snapshot = await readControlsSnapshot(runtime)
    const batch = { runtime, controlsLease, shared: snapshot.shared, since }
    const requests = names.map((name) =>
      open(name)
        .run((lease) => requestRerun(batch, lease), { timeoutMs: JOB_MUTEX_TIMEOUT_MS })
        .catch((error: unknown): Outcome => {
          if (error instanceof AcquireTimeoutError) return 'skipped'
          throw error
        }),
    )
    // Even after an error, processes must learn of the requests that were stored.
    await Promise.allSettled(requests)
    const before = familyOf(snapshot.shared, family).retriedAt ?? 0
    const retriedAt = Math.max(snapshot.nowMs, before + 1)
    await writeFamily(runtime, controlsLease, snapshot, [family, { retriedAt }])
    return await Promise.all(requests)
  }
  return await mutex.run(requestAll, { timeoutMs: MUTEX_TIMEOUT_MS, signal })
}

interface Batch {
  readonly runtime: Runtime
  readonly controlsLease: Lease
  /** As read under that lease. */
  readonly shared: SharedControls
  readonly since: number
}

async function requestRerun(
  { runtime, controlsLease, shared, since }: Batch,
  lease: Lease,
): Promise<Outcome> {
  const { history: stored, nowMs } = await readHistory(runtime, lease.name)
  if (stored === undefined) return 'repaired'
  const history = withControls(stored, shared.get(lease.name))
  const { controls } = withoutCancelled(history)
  // A killed run is stored unchanged, so that a process with the schedule still reports it.
  const ended = { ...history, runs: markInterrupted(history.runs) }
  const tick = selectTick(ended, since)
  if (tick === undefined) return failedTicks(ended, since).length > 0 ? 'skipped' : 'repaired'
  if (isPaused(controls)) return 'skipped'
  const pending = controls?.requests ?? []
  if (pending.some((request) => request.tick === tick)) return 'requested'
  // The revision is from before any later holder's, if the lease has lasted until now.
  controlsLease.assertHeld()
  const revision = nextControlsRevision(controls, nowMs)
  const requests = [...pending, { requestedAt: revision, tick }]
  const next = { ...history, controls: { ...controls, revision, requests } }
  if (!(await writeHistory(runtime, lease, next, nowMs))) throw refusedWriteError(lease)
  return 'requested'
}

/** The checks of the workloads that schedule jobs. */
import type { JobRun, SkippedTicks } from 'holdfast'
import { hasDataLoss } from '../assumptions.ts'
import type { History, Note, Operation, Process, Span } from '../history.ts'
import {
  groupBy,
  hasRoutineEvent,
  intersects,
  isDisturbed,
  isFaulted,
  isImpaired,
  notesOf,
  operationsOf,
  stalledMs,
} from '../queries.ts'
import type { Violation } from '../violation.ts'

export interface TickOptions {
  readonly ttlMs: number
  readonly retries: number
}

interface ReportedSkip extends SkippedTicks {
  /** The ticks in the range for which the same report has a run. */
  readonly ran?: readonly number[]
}

/** What a job's timings require. A span reaches from a tick to the report of a later run. */
export interface Timetable {
  /** Whether the tick has to run, or be reported as skipped. */
  isDue(tick: number, span: Span): boolean
  /** Whether a tick that failed has to be retried. */
  keepsRetries(span: Span): boolean
  /** Whether the range, which includes the tick of the run, rules that run out. */
  isFinal(range: ReportedSkip, run: Run): boolean
}

export type Run = Operation<
  { tick: number; attempt: number; fence: number; manual?: boolean },
  'returned' | 'threw' | 'gave up'
>
type Reported = Note<JobRun & { name: string }>

interface Job {
  readonly lock: string
  readonly runs: readonly Run[]
  readonly reported: readonly Reported[]
  readonly skipped: readonly Note<ReportedSkip>[]
}

type Rules = TickOptions & Timetable

/** The tick of a manual run is odd, unless it repeats a scheduled one. */
const isScheduled = (tick: number): boolean => tick % 2 === 0

export function* checkTicks(
  history: History,
  id: string,
  options: TickOptions,
  timetableOf: (lock: string) => Timetable,
): Iterable<Violation> {
  const reported = notesOf<Reported['data']>(history, 'run', id)
  const skipped = notesOf<ReportedSkip & { name: string }>(history, 'skipped', id)
  for (const [lock, runs] of groupBy(operationsOf(history, id) as Run[], (run) => run.lock)) {
    const isOwn = ({ data }: Note<{ name: string }>): boolean => data.name === lock
    const job = { lock, runs, reported: reported.filter(isOwn), skipped: skipped.filter(isOwn) }
    // A routing proxy lists the jobs of one shard only.
    if (runs.length > 20 && job.reported.length === 0 && history.plan.topology !== 'redis-proxy') {
      yield { check: 'liveness', message: 'was never listed by jobs()', lock, from: 0, to: 0 }
    }
    yield* checkRuns(history, job)
    const rules = { ...options, ...timetableOf(lock) }
    yield* checkReports(history, job, rules)
    const scheduled = {
      runs: runs.filter(({ input }) => isScheduled(input.tick)),
      reported: job.reported.filter(({ data }) => isScheduled(data.tick)),
    }
    yield* checkAccounting(history, { ...job, ...scheduled }, rules)
  }
}

/**
 * No run is early, no attempt starts twice, and none follows a recorded success. Only a
 * requested one follows a recorded permanent error.
 */
function* checkRuns(history: History, { lock, runs, reported }: Job): Iterable<Violation> {
  for (const [tick, attempts] of groupBy(runs, ({ input }) => input.tick)) {
    const success = reported.find(({ data }) => data.tick === tick && data.outcome === 'succeeded')
    const givenUp = reported.find(
      ({ data }) =>
        data.outcome === 'failed' &&
        attempts.some((run) => hasGivenUp(run) && run.input.fence === data.fence),
    )
    const from = tick - history.epochMs
    for (const [index, { id, input, invokedAt: to, process }] of attempts.entries()) {
      // The margin covers the slewing of the wall clock during a run.
      if (isScheduled(tick) && to < from - 50) {
        yield {
          check: 'false report',
          message: `${id} was early`,
          lock,
          process,
          from: to,
          to: from,
        }
      }
      const isRepeat = attempts.slice(0, index).some((each) => each.input.attempt === input.attempt)
      const end = [success, input.manual === false ? givenUp : undefined].find(
        (note) => note && input.attempt > note.data.attempt,
      )
      if (isRepeat || end) {
        // After data loss, a process can restore an outcome that it had failed to record in time.
        const isRestored =
          !isRepeat && end!.at > to && hasDataLoss({ from: to, to: end!.at }, history)
        const span = { from, to: isRestored ? end!.at : to }
        yield { check: 'repeat', message: `${id} ran tick ${tick} again`, lock, process, ...span }
      }
    }
  }
}

/** What the history says about a run or a skip is true. */
function* checkReports(history: History, job: Job, options: Rules): Iterable<Violation> {
  const { lock, runs, reported, skipped } = job
  for (const { data, at } of reported) {
    const { tick, outcome } = data
    const run = runs.find(({ input }) => input.fence === data.fence)
    const span = { from: tick - history.epochMs, to: at }
    const isTrue = {
      running: true,
      succeeded: run?.output === 'returned' && run.input.tick === tick,
      failed: run?.output !== 'returned',
      interrupted: run?.output !== 'returned',
    }[outcome]
    if (isTrue) continue
    // The job can have returned without being able to record that.
    const isExempt =
      outcome === 'interrupted' &&
      (isDisturbed(history, span, run) ||
        isImpaired(history, run!.process, span) ||
        stalledMs(history, span) > options.ttlMs / 4 ||
        hasRoutineEvent(history, span))
    const message = `tick ${tick} is reported as ${outcome}, but the job did otherwise`
    yield { check: 'false report', message, lock, isExempt, ...span }
  }
  for (const run of runs) {
    const { id, input, invokedAt } = run
    const { tick } = input
    // A skipped retry does not contradict the attempts before it.
    const skip = skipped.find(
      ({ data }) =>
        data.from <= tick &&
        tick <= data.to &&
        input.attempt >= (data.attempt ?? 1) &&
        options.isFinal(data, run),
    )
    // `runJob` can repeat an interrupted claim that its process then hands back too late to run.
    if (skip === undefined || input.manual) continue
    const message = `tick ${input.tick} is reported as skipped, but ${id} ran it`
    const span = { from: input.tick - history.epochMs, to: Math.max(invokedAt, skip.at) }
    yield { check: 'stale report', message, lock, ...span }
  }
}

/** Between two reported runs, every tick has started, was skipped, or was cut short. */
function* checkAccounting(history: History, job: Job, options: Rules): Iterable<Violation> {
  const { lock, runs, reported, skipped } = job
  const { epochMs } = history
  const ticks = [...new Set(reported.map(({ data }) => data.tick))].sort((a, b) => a - b)
  const losses = history.notes.filter(({ type }) => type === 'lost') as Note<{
    fence: number
    reason: string
  }>[]
  const started = groupBy(runs, ({ input }) => input.tick)
  // An instance that closes during a switchover may be unable to hand its claim back.
  const wasSwitching = (tick: number): boolean =>
    hasRoutineEvent(history, { from: tick - epochMs, to: tick - epochMs + options.ttlMs })
  for (let tick = ticks[0] ?? 0; tick < (ticks.at(-1) ?? 0); tick += 1000) {
    const next = reported.find(({ data }) => data.tick > tick)!
    const span = { from: tick - epochMs, to: Math.max(next.at, tick - epochMs) }
    if (!options.isDue(tick, span)) continue
    if (skipped.some(({ data }) => data.from <= tick && tick <= data.to)) continue
    const attempts = started.get(tick) ?? []
    const claims = reported.filter(({ data }) => data.tick === tick).map(({ data }) => data)
    const lastAttempt = Math.max(
      0,
      ...claims.map(({ attempt }) => attempt),
      ...attempts.map(({ input }) => input.attempt),
    )
    const wasCutShort = ({ pid, fence }: JobRun): boolean => {
      const { id } = history.processes.findLast((process) => process.pid === pid) ?? {}
      const isLongStall = (stall: History['stalls'][number]): boolean =>
        stall.process === id && stall.to - stall.from > options.ttlMs / 2 && intersects(stall, span)
      const hasExpired = losses.some(
        ({ data }) => data.fence === fence && data.reason === 'expired',
      )
      return (
        hasExpired ||
        isFaulted(history, span, { process: id, lock }) ||
        history.stalls.some(isLongStall)
      )
    }
    const previous = runs.findLast(({ input }) => input.tick < tick)
    const omit = (problem: string): Violation => {
      // A skip is derived from the previous run's record, so losing its claim also counts.
      const from = previous === undefined ? 0 : previous.input.tick - epochMs
      return { check: 'omission', message: `tick ${tick} ${problem}`, lock, from, to: span.to }
    }
    if (lastAttempt === 0) yield omit('neither ran nor was reported as skipped')
    else if (attempts.length === 0)
      yield {
        ...omit('was claimed but never started'),
        isExempt: claims.some(wasCutShort) || wasSwitching(tick),
      }
    const isGivenUp = attempts.some((run) => hasGivenUp(run) && run.input.attempt === lastAttempt)
    const hasRetries = lastAttempt > 0 && lastAttempt <= options.retries && !isGivenUp
    if (hasRetries && !attempts.some(hasReturned) && options.keepsRetries(span))
      yield omit('was not retried')
  }
}

const hasReturned = (run: Run): boolean => run.output === 'returned'
const hasGivenUp = (run: Run): boolean => run.output === 'gave up'

/** For jobs whose deployments take turns with these periods. */
export function deployedTimetable(history: History, periodsMs: readonly number[]): Timetable {
  return {
    isDue(tick, span) {
      const periodMs = periodDuring(history, periodsMs, span)
      return periodMs !== undefined && tick % periodMs === 0
    },
    keepsRetries: () => true,
    isFinal({ from, to, reason, ran }, run) {
      const { tick } = run.input
      if (periodsMs.length === 1) return true
      // A range can also cover the ticks of another timing.
      if (tick !== from && tick !== to) return false
      // A rollback withdraws the skips of the change, no later than the claim of the tick.
      if (reason !== 'changed' || ran?.includes(tick)) return true
      return !followsRollback(history, periodsMs, run)
    },
  }
}

const periodOf = ({ deployment }: Process, periodsMs: readonly number[]): number =>
  periodsMs[deployment.revision % periodsMs.length]!

/**
 * Only a timing without the tick can have skipped it. A rollback is a process whose timing has the
 * tick, and that started after the last such change before the tick.
 */
function followsRollback(history: History, periodsMs: readonly number[], run: Run): boolean {
  const { tick } = run.input
  const hasTick = (process: Process): boolean => tick % periodOf(process, periodsMs) === 0
  const changes = history.processes
    .filter((process) => !hasTick(process) && process.startedAt < tick - history.epochMs)
    .map(({ startedAt }) => startedAt)
  if (changes.length === 0) return false
  const changedAt = Math.max(...changes)
  return history.processes
    .filter(hasTick)
    .some(({ startedAt }) => changedAt < startedAt && startedAt < run.invokedAt)
}

/** The period in force, unless processes with different timings were running at about that time. */
function periodDuring(
  history: History,
  periodsMs: readonly number[],
  span: Span,
): number | undefined {
  // The timing of a process that has exited can stay in force for three minutes.
  const around = { from: span.from - 200_000, to: span.to + 5000 }
  const periods = history.processes
    .filter(({ startedAt: from, endedAt: to = 0 }) => intersects({ from, to }, around))
    .map((process) => periodOf(process, periodsMs))
  return new Set(periods).size === 1 ? periods[0] : undefined
}

/** The checks of the `schedule-deferrals` workload. */
import type { JobRun, SkippedTicks } from 'holdfast'
import type { History, Note, Span } from '../history.ts'
import {
  groupBy,
  hasRoutineEvent,
  hasServerEvent,
  intersects,
  isDisturbed,
  isImpaired,
  MAX_PAUSE_MS,
  notesOf,
  operationsOf,
  stalledMs,
} from '../queries.ts'
import type { Violation } from '../violation.ts'
import { type Control, checkFailures, controlsOf, inForce, isStored } from './control-calls.ts'
import { checkTicks, deployedTimetable, type Run, type TickOptions } from './schedule-ticks.ts'

export interface DeferralOptions extends TickOptions {
  /** The time from one deferral to the next. */
  readonly cycleMs: number
}

/** A read that found no deferral. It is noted once its process has had the shared record's lock. */
export interface Missing {
  readonly readAt: number
}

/** What a history has about the family. */
interface Family {
  readonly history: History
  readonly id: string
  readonly controls: readonly Control[]
  readonly runs: readonly Run[]
  /** Each call of `list`. */
  readonly lists: readonly Note[]
}

/** Covers the slewing of the wall clock. */
const MARGIN_MS = 50
/** How long an undisturbed claim can take. */
const CLAIM_MS = 1000
/** Enough to learn of a resumption, and to run the work of every row in one slot. */
const CATCH_UP_MS = 5000
/** So many reads in turn must miss a lost deferral. They are at least a second apart. */
const MISSES = 3
/** For this long, a fault of a process can keep one of its requests waiting. */
const STUCK_MS = 15_000

/** A deferral holds back several ticks of the first two, and exactly one of `slow`. */
export function rowsOf(cycleMs: number): { id: string; everyMs: number }[] {
  return [
    { id: 'fast', everyMs: 2000 },
    { id: 'medium', everyMs: 5000 },
    { id: 'slow', everyMs: cycleMs },
  ]
}

export function* checkDeferrals(
  history: History,
  id: string,
  options: DeferralOptions,
): Iterable<Violation> {
  const [controls, runs] = [controlsOf(history, id), operationsOf(history, id) as Run[]]
  const family = { history, id, controls, runs, lists: notesOf(history, 'listed', id) }
  const periods = new Map(rowsOf(options.cycleMs).map((row) => [`${id}:${row.id}`, row.everyMs]))
  yield* checkTicks(history, id, options, (lock) =>
    deployedTimetable(history, [periods.get(lock)!]),
  )
  yield* checkFailures(history, controls)
  yield* checkStarts(family)
  yield* checkRestoration(family)
  yield* checkHeldTicks(family, options)
}

const deferralDuring = ({ controls }: Family, span: Span): Control | undefined =>
  inForce(controls, 'defer', 'resume', span)

const hasBreach = ({ breaches }: History, span: Span): boolean =>
  breaches.some((each) => each.lock === undefined && intersects(each, span))

const listsDuring = ({ lists }: Family, process: string, { from, to }: Span): Note[] =>
  lists.filter((each) => each.process === process && from < each.at && each.at < to)

/**
 * The deferral that lasts throughout the span, if the process had certainly read it before. It reads
 * the controls between any two calls of `list`.
 */
function knownDeferral(family: Family, process: string, span: Span): Control | undefined {
  return family.controls.find((call) => {
    if (call.action !== 'defer' || !isStored(call.status)) return false
    const [, list] = listsDuring(family, process, { from: call.to, to: span.from })
    if (list === undefined || hasBreach(family.history, { ...call, to: list.at })) return false
    const own = family.controls.filter((other) => other === call || other.action === 'resume')
    return inForce(own, 'defer', 'resume', span) !== undefined
  })
}

/** Nothing starts during a deferral, except from a claim that was already in progress. */
function* checkStarts(family: Family): Iterable<Violation> {
  const { history, runs } = family
  for (const { id, lock, process, input, invokedAt: to } of runs) {
    const previous = runs.findLast((run) => run.lock === lock && run.invokedAt < to)
    // Its claim cannot have begun before this time.
    const dueAt = Math.max(input.tick - history.epochMs - MARGIN_MS, previous?.invokedAt ?? 0)
    const message = `${id} ran tick ${input.tick} during a deferral`
    const known = knownDeferral(family, process, { from: dueAt, to })
    if (known) {
      yield { check: 'deferral', message, lock, process, from: known.from, to }
      continue
    }
    const deferral = deferralDuring(family, { from: Math.max(dueAt, to - CLAIM_MS), to })
    if (deferral === undefined) continue
    const claim = { from: deferral.from, to }
    const isSlow =
      isDisturbed(history, claim, { process, lock }) ||
      hasRoutineEvent(history, claim) ||
      to - deferral.to - stalledMs(history, claim) < CLAIM_MS
    const isExempt = dueAt <= deferral.to && isSlow
    yield { check: 'control', message, lock, process, isExempt, ...claim }
  }
}

/** A process that has read a deferral stores it again after data loss. */
function* checkRestoration(family: Family): Iterable<Violation> {
  const { history, id } = family
  const misses = groupBy(notesOf<Missing>(history, 'missing', id), ({ process }) => process)
  for (const [process, notes] of misses) {
    for (const [index, last] of notes.entries()) {
      const first = notes[index - MISSES + 1]
      if (first === undefined) continue
      const span = { from: first.data.readAt, to: last.at }
      const known = knownDeferral(family, process, span)
      // Two lists show that the process has noticed the loss, before its next-to-last turn at the lock.
      const noticed = { from: span.from, to: notes[index - 1]!.data.readAt }
      if (!known || hasBreach(history, span) || listsDuring(family, process, noticed).length < 2)
        continue
      const isExempt =
        history.impacts.some(({ from }) => span.from <= from && from <= span.to) ||
        isImpaired(history, process, { ...span, from: span.from - STUCK_MS })
      const message = `${process} did not restore a deferral`
      yield { check: 'deferral', message, process, isExempt, from: known.from, to: span.to }
    }
  }
}

/** A deferral skips no tick as a pause would, and its latest tick runs after the resumption. */
function* checkHeldTicks(family: Family, { cycleMs, ttlMs }: DeferralOptions): Iterable<Violation> {
  const { history, id, controls, runs, lists } = family
  const { epochMs } = history
  for (const { data, at } of notesOf<SkippedTicks & { name: string }>(history, 'skipped', id)) {
    if (data.reason !== 'paused') continue
    const message = `tick ${data.from} is reported as paused, but the job was not`
    yield { check: 'control', message, lock: data.name, from: data.from - epochMs, to: at }
  }
  const lock = `${id}:slow`
  // `checkTicks` reports a claim that never started.
  const claims = notesOf<JobRun & { name: string }>(history, 'run', id)
  const settled = new Set([
    ...runs.filter((run) => run.lock === lock).map(({ input }) => input.tick),
    ...claims.filter(({ data }) => data.name === lock).map(({ data }) => data.tick),
  ])
  for (const resume of controls) {
    if (resume.action !== 'resume' || !isStored(resume.status)) continue
    const tick = Math.floor((resume.to + epochMs) / cycleMs) * cycleMs
    const dueAt = tick - epochMs
    const span = { from: resume.to + 1, to: resume.to + CATCH_UP_MS }
    const isOwed =
      runs.some(({ invokedAt }) => invokedAt < dueAt) &&
      span.to < dueAt + cycleMs &&
      inForce(controls, 'resume', 'defer', span) &&
      lists.some(({ process, at }) => process === resume.process && at > span.to)
    if (!isOwed || settled.has(tick)) continue
    settled.add(tick)
    const isExempt =
      isDisturbed(history, { ...span, from: span.from - ttlMs }, { lock }) ||
      isImpaired(history, resume.process, span) ||
      hasServerEvent(history, { ...span, from: span.from - MAX_PAUSE_MS })
    const message = `tick ${tick} did not run after its deferral`
    yield { check: 'omission', message, lock, isExempt, from: dueAt - cycleMs, to: span.to }
  }
}

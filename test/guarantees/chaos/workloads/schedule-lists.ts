/** The checks of the `schedule-rows` workload. */
import type { SkippedTicks } from 'holdfast'
import type { History, Note, Span } from '../history.ts'
import {
  groupBy,
  hasServerEvent,
  isDisturbed,
  MAX_PAUSE_MS,
  notesOf,
  operationsOf,
  stalledMs,
} from '../queries.ts'
import type { Violation } from '../violation.ts'
import { isOn, PERIODS_MS, phaseAt, phasesDuring, type ScriptedRow } from './schedule-table.ts'
import { checkTicks, type Run, type TickOptions, type Timetable } from './schedule-ticks.ts'

export interface RowOptions extends TickOptions {
  readonly refreshMs: number
  readonly rows: readonly ScriptedRow[]
}

/** A call of `list`, noted when it returns. It read the table as it began. */
export interface Listed {
  readonly readAt: number
}

/** What a history has about one row. */
interface Subject {
  readonly history: History
  readonly id: string
  readonly lock: string
  readonly row: ScriptedRow
  readonly runs: readonly Run[]
  readonly lists: readonly Note<Listed>[]
}

/** Covers the slewing of the wall clock. */
const MARGIN_MS = 50

/** Enough for a slow list, a long run and then a tick of any timing. */
const IDLE_LIMIT_MS = 9000

export function* checkRows(history: History, id: string, options: RowOptions): Iterable<Violation> {
  const runs = groupBy(operationsOf(history, id) as Run[], ({ lock }) => lock)
  const lists = notesOf<Listed>(history, 'listed', id)
  const subjects = new Map<string, Subject>()
  for (const row of options.rows) {
    const lock = `${id}:${row.id}`
    subjects.set(lock, { history, id, lock, row, runs: runs.get(lock) ?? [], lists })
  }
  yield* checkTicks(history, id, options, (lock) => timetableOf(subjects.get(lock)!))
  for (const subject of subjects.values()) {
    yield* checkLists(subject, options)
    yield* checkPauses(subject)
    yield* checkProgress(subject, options)
  }
}

const wasOff = (row: ScriptedRow, span: Span): boolean =>
  phasesDuring(row, span).some(({ state }) => !isOn(state))

/** When the lists of a process began that were made entirely within the span. */
function listTimes({ lists }: Subject, process: string, { from, to }: Span): number[] {
  return lists
    .filter((each) => each.process === process && each.data.readAt >= from && each.at <= to)
    .map(({ data }) => data.readAt)
}

/** A run needs a list of its process that had the row, and that began when the run was due. */
function* checkLists(subject: Subject, { refreshMs }: RowOptions): Iterable<Violation> {
  const { history, lock, row, runs, lists } = subject
  const processes = [...new Set(lists.map(({ process }) => process))]
  for (const { id, process, input, invokedAt: to } of runs) {
    const listsSince = (from: number): number[] => listTimes(subject, process, { from, to })
    const hasRow = (at: number): boolean => isOn(phaseAt(row, at).state)
    const from = input.tick - history.epochMs
    const report = (check: Violation['check'], problem: string): Violation => {
      return { check, message: `${id} ran tick ${input.tick} ${problem}`, lock, process, from, to }
    }
    const failed = runs.find(
      (run) => run.input.tick === input.tick && run.input.attempt === input.attempt - 1,
    )
    if (!listsSince(from - MARGIN_MS).some(hasRow)) {
      yield report('unlisted', 'without a later list that had its row')
    } else if (failed && !listsSince(failed.invokedAt).some(hasRow)) {
      yield report('control', 'again without a list since the previous attempt')
    }
    // A row that returns does not make up for a tick of the time in which it was off.
    // Any process that lists it again can make that decision, and the others follow the record.
    const span = { from, to }
    if (hasRow(from)) continue
    const deciders = processes.filter((each) => listTimes(subject, each, span).some(hasRow))
    if (deciders.length > 0 && deciders.every((each) => sawOff(subject, each, from, refreshMs))) {
      yield report('control', 'after every process had seen the row off at that tick')
    }
  }
}

/** Whether the lists of a process showed that the row was still off after `time`. */
function sawOff(subject: Subject, process: string, time: number, refreshMs: number): boolean {
  const { history, lock, row } = subject
  const lists = subject.lists.filter((each) => each.process === process)
  let missingSince: number | undefined
  for (const [index, { data }] of lists.entries()) {
    if (data.readAt < time) continue
    const { state } = phaseAt(row, data.readAt)
    if (isOn(state)) break
    // A list is dated by a read of the engine's clock, whose reply a stall or a fault can delay.
    const gap = { from: lists[index - 1]?.at ?? 0, to: data.readAt }
    const isDelayed = stalledMs(history, gap) > 0 || isDisturbed(history, gap, { process, lock })
    const beganAt = (isDelayed ? gap.from : gap.to) - MARGIN_MS
    missingSince ??= data.readAt
    if (state === 'off' ? beganAt >= time : beganAt - missingSince > refreshMs) return true
  }
  return false
}

/** Ticks are skipped as paused only if the row was off. */
function* checkPauses({ history, id, lock, row }: Subject): Iterable<Violation> {
  for (const { data, at } of notesOf<SkippedTicks & { name: string }>(history, 'skipped', id)) {
    // The range starts with the first tick after the row went, or with an earlier one.
    const span = { from: data.from - history.epochMs - Math.max(...PERIODS_MS), to: at }
    if (data.name !== lock || data.reason !== 'paused' || wasOff(row, span)) continue
    const message = `tick ${data.from} is reported as paused, but its row was on`
    yield { check: 'control', message, lock, ...span }
  }
}

/** A row that is added or switched on runs, if any process is listing. */
function* checkProgress(subject: Subject, { ttlMs }: RowOptions): Iterable<Violation> {
  const { history, lock, row, runs, lists } = subject
  if (lists.length === 0) return
  for (const phase of phasesDuring(row, { from: lists[0]!.at, to: lists.at(-1)!.at })) {
    const isWithin = (at: number): boolean => phase.from <= at && at < phase.to
    if (!isOn(phase.state) || runs.some(({ invokedAt }) => isWithin(invokedAt))) continue
    const times = lists.map(({ data }) => data.readAt).filter(isWithin)
    const span = { from: times[0] ?? 0, to: times.at(-1) ?? 0 }
    if (span.to - span.from < IDLE_LIMIT_MS) continue
    const isExempt =
      isDisturbed(history, { ...span, from: span.from - ttlMs }, { lock }) ||
      hasServerEvent(history, { ...span, from: span.from - MAX_PAUSE_MS })
    yield { check: 'omission', message: 'did not run while it was on', lock, isExempt, ...span }
  }
}

function timetableOf(subject: Subject): Timetable {
  const { history, id, row, runs } = subject
  const { epochMs } = history
  const periodsMs = [...new Set(row.states.filter(isOn))]
  const starts = notesOf(history, 'started', id)
  return {
    isDue(tick) {
      // The ticks of a row that is off are recorded when it returns.
      if (periodsMs.length === 1) return tick % periodsMs[0]! === 0
      const phase = phaseAt(row, tick - epochMs)
      const { state: periodMs } = phase
      const isInside = (time: number): boolean =>
        phase.from + MARGIN_MS < time - epochMs && time - epochMs < phase.to - MARGIN_MS
      if (!isOn(periodMs) || tick % periodMs !== 0 || !isInside(tick)) return false
      // A run of a tick that no other timing has shows that this one was stored.
      const isOwn = (time: number): boolean =>
        PERIODS_MS.every((each) => (time % each === 0) === (each === periodMs))
      const proof = runs.find(({ input }) => isInside(input.tick) && isOwn(input.tick))
      if (proof === undefined) return false
      // A process that starts after a change cannot know when the change was made.
      const isNew = ({ at }: Note): boolean => tick - epochMs - 1000 < at && at < proof.invokedAt
      return proof.input.tick <= tick || !starts.some(isNew)
    },
    keepsRetries: (span) => !wasOff(row, { ...span, from: span.from - Math.max(...PERIODS_MS) }),
    isFinal({ reason, ran }, { process, input, invokedAt }) {
      // A skip can be withdrawn, but no later than the claim of its tick.
      if (ran?.includes(input.tick)) return true
      // An edit skips old ticks in advance, and undoing it withdraws that.
      if (reason !== 'paused') return reason !== 'changed'
      // A process whose lists have all had the row withdraws those of one that switched it off.
      const times = listTimes(subject, process, { from: input.tick - epochMs, to: invokedAt })
      return times.length === 0 || times.some((at) => !isOn(phaseAt(row, at).state))
    },
  }
}

/** Views of a history that the checks share. */
import type { SkippedTicks } from 'holdfast'
import type { Span } from '../chaos/history.ts'
import type { Event, History } from './history.ts'
import { isOn, type Job, nameOf, ticksOf } from './table.ts'

type EventOf<Type> = Event & { readonly type: Type }

export type Run = EventOf<'started'> &
  Span & { readonly outcome: EventOf<'ended'>['outcome'] | 'killed' }

/** A time in which a job had one timing, from this version of the table. */
export interface Phase extends Span, Pick<Job, 'timing'> {
  readonly version: number
}

/** What a history has about one job. */
export interface Subject extends Pick<Job, 'id' | 'isPlain'> {
  readonly phases: readonly Phase[]
  /** Every tick that the table gave it. */
  readonly ticks: readonly { readonly tick: number; readonly phase: Phase }[]
  readonly runs: readonly Run[]
  /** Absent if the job has no record. */
  readonly skipped: readonly SkippedTicks[] | undefined
}

export const overlaps = (a: Span, b: Span): boolean => a.from <= b.to && b.from <= a.to

export const covers = ({ from, to }: Span, time: number): boolean => from <= time && time <= to

export function eventsOf<Type extends Event['type']>(
  { events }: Pick<History, 'events'>,
  type: Type,
): EventOf<Type>[] {
  return events.filter((event): event is EventOf<Type> => event.type === type)
}

export function killedAt(history: History, replica: number): number | undefined {
  return eventsOf(history, 'killed').find((event) => event.replica === replica)?.at
}

export function runsOf(history: History): Run[] {
  const ends = new Map(eventsOf(history, 'ended').map((end) => [end.run, end]))
  return eventsOf(history, 'started').map((start) => {
    const end = ends.get(start.run)
    const to = end?.at ?? killedAt(history, start.replica) ?? Number.POSITIVE_INFINITY
    return { ...start, from: start.at, to, outcome: end?.outcome ?? 'killed' }
  })
}

export function subjectsOf(history: History): Subject[] {
  const { tables, reports, events } = history
  const runs = runsOf(history)
  return tables[0]!.jobs.map((job, index) => {
    const phases = tables
      .map(({ at, version, jobs }) => ({ from: at, version, timing: jobs[index]!.timing }))
      .filter(({ timing }, n, all) => JSON.stringify(timing) !== JSON.stringify(all[n - 1]?.timing))
      .map((phase, n, all) => ({ ...phase, to: all[n + 1]?.from ?? events.at(-1)!.at }))
    return {
      ...job,
      phases,
      ticks: phases.flatMap((phase) =>
        ticksOf(phase.timing, phase).map((tick) => ({ tick, phase })),
      ),
      runs: runs.filter(({ id }) => id === job.id),
      skipped: reports.find(({ name }) => name === nameOf(job))?.skipped,
    }
  })
}

export function skipOf({ skipped }: Subject, tick: number): SkippedTicks | undefined {
  return skipped?.find((range) => covers(range, tick))
}

export function isOffAfter({ phases }: Subject, time: number): boolean {
  return phases.some(({ timing, to }) => !isOn(timing) && to >= time)
}

/** The time in which `list` failed. */
export function outageOf({ tables }: History): Span | undefined {
  const first = tables.find(({ isDown }) => isDown)
  const last = tables.findLastIndex(({ isDown }) => isDown)
  return first && { from: first.at, to: tables[last + 1]!.at }
}

/** From the loss until the documented wait for restored histories has ended. */
export function recoveryOf({ loss, settings }: History): Span | undefined {
  // One `refreshMs` is for noticing the loss.
  return loss && { from: loss.from, to: loss.to + loss.pauseMs + 2 * settings.refreshMs + 15_000 }
}

/** The time allowed for a few requests during the span, including stalls and the server's downtime. */
export function slackDuring(history: History, span: Span, replica: number): number {
  const stalls = eventsOf(history, 'stalled').filter((stall) => stall.replica === replica)
  return [
    ...stalls.map(({ from, at }) => ({ from, to: at })),
    ...(history.loss ? [history.loss] : []),
  ]
    .filter((delay) => overlaps(delay, span))
    .reduce((sum, { from, to }) => sum + to - from, history.slackMs)
}

/** Seconds since the rush began. */
export function formatTime({ rushAt }: History, time: number): string {
  return `${((time - rushAt) / 1000).toFixed(3)} s`
}

/** Questions that checkers ask about a history. */
import type { History, Note, Operation, Process, Span } from './history.ts'

/** Connections and queue entries can take this long to recover after a fault has ended. */
const AFTERMATH_MS = 15_000

export function intersects(a: Span, b: Span): boolean {
  return a.from <= b.to && b.from <= a.to
}

export function groupBy<T, Key>(values: readonly T[], keyOf: (value: T) => Key): Map<Key, T[]> {
  const groups = new Map<Key, T[]>()
  for (const value of values) {
    const group = groups.get(keyOf(value))
    if (group) group.push(value)
    else groups.set(keyOf(value), [value])
  }
  return groups
}

export function processOf({ processes }: History, id: string): Process {
  return processes.find((process) => process.id === id)!
}

export function lifetimeOf({ startedAt, endedAt = Number.POSITIVE_INFINITY }: Process): Span {
  return { from: startedAt, to: endedAt }
}

export function spanOf({ invokedAt, endedAt = Number.POSITIVE_INFINITY }: Operation): Span {
  return { from: invokedAt, to: endedAt }
}

export function operationsOf<Input, Output>(
  { operations }: History,
  id: string,
): Operation<Input, Output>[] {
  return operations.filter(({ workload }) => workload === id) as Operation<Input, Output>[]
}

export function notesOf<Data>({ notes }: History, type: string, id?: string): Note<Data>[] {
  return notes.filter((note) => note.type === type && note.workload === id) as Note<Data>[]
}

/** The longest total time within the span for which any one process did not run. */
export function stalledMs({ stalls }: Pick<History, 'stalls'>, span: Span): number {
  const within = stalls.filter((stall) => intersects(stall, span))
  const totals = [...groupBy(within, ({ process }) => process).values()].map((own) =>
    own.reduce((sum, { from, to }) => sum + to - from, 0),
  )
  return Math.max(0, ...totals)
}

/** Whether a fault affected this process, or any. A routine operation does not count. */
export function isFaulted(history: History, { from, to }: Span, process?: string): boolean {
  const span = { from: from - AFTERMATH_MS, to }
  // On SQLite, a suspended process can keep the whole file locked.
  const scope = history.plan.topology === 'sqlite' ? undefined : process
  return history.injections.some(
    (each) =>
      !each.isRoutine && intersects(each, span) && (!scope || (each.process ?? scope) === scope),
  )
}

/** Whether a fault or a stall of the machine can explain a failed call. */
export function isDisturbed(history: History, span: Span, process?: string): boolean {
  if (isFaulted(history, span, process)) return true
  const recently = { from: span.from - 2000, to: span.to }
  const stalls = history.stalls.filter(
    (each) => intersects(each, recently) && !isInjected(history, each),
  )
  return stalledMs({ stalls }, recently) > 700
}

function isInjected({ injections }: History, stall: History['stalls'][number]): boolean {
  return injections.some(
    (each) => !each.isRoutine && each.process === (stall.process ?? '') && intersects(each, stall),
  )
}

export function hasServerEvent({ injections }: History, span: Span): boolean {
  return injections.some((each) => each.isServerEvent && intersects(each, span))
}

/** Whether the process was stopping, had ended, or was the target of a fault. */
export function isImpaired(history: History, id: string, span: Span): boolean {
  const { stoppingAt, endedAt = Number.POSITIVE_INFINITY } = processOf(history, id)
  return (
    (stoppingAt ?? endedAt) <= span.to ||
    history.injections.some(
      (each) => each.process === id && !each.isRoutine && intersects(each, span),
    )
  )
}

export function isRelease(history: History, id: string | undefined): boolean {
  return id !== undefined && processOf(history, id).deployment.version === 'release'
}

export function hasRelease(history: History, span: Span): boolean {
  return history.processes.some(
    (process) => isRelease(history, process.id) && intersects(lifetimeOf(process), span),
  )
}

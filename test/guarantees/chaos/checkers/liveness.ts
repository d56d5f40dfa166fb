import type { History, Operation, Span } from '../history.ts'
import {
  intersects,
  isDisturbed,
  MAX_PAUSE_MS,
  notesOf,
  processOf,
  spanOf,
  stalledMs,
} from '../queries.ts'
import type { Checker } from '../violation.ts'

/** For a call that does not queue, in addition to routine operations on the servers. */
const REPLY_LIMIT_MS = 3000
/** Far above the workloads' `timeoutMs`, whatever the faults. */
const SETTLE_LIMIT_MS = 60_000
/** These wait for as long as recovery pauses follow each other. */
const UNLIMITED_CALLS = ['lead', 'oncePer', 'own', 'cli']

/** Work resumes after the faults, calls settle, and processes exit when they are asked to. */
export const check: Checker = function* (history) {
  for (const { from, to, limitMs, stuck } of history.recoveries) {
    for (const { process, workload } of stuck) {
      const message = `made no progress in ${process} within ${limitMs} ms`
      yield { check: 'liveness', message, lock: workload, process, from, to }
    }
  }
  for (const { id, end, status, endedAt = 0, stoppingAt = endedAt } of history.processes) {
    if (end !== 'crashed' && end !== 'hung') continue
    yield {
      check: 'liveness',
      message: `${id} ${end} (${status})`,
      process: id,
      from: stoppingAt,
      to: endedAt,
    }
  }
  for (const type of ['uncaught', 'lingering']) {
    for (const { process, at, data } of notesOf(history, type)) {
      const span = { from: at - 30_000, to: at }
      // The application's own clients can linger during an outage.
      const isExempt = type === 'lingering' && isDisturbed(history, span, { process })
      const message = `${process} ${type}: ${String(data)}`
      yield { check: 'liveness', message, process, isExempt, ...span }
    }
  }
  const granted = new Set(history.leases.map(({ operation }) => operation))
  for (const operation of history.operations) {
    const { id, call, lock, process, invokedAt, endedAt } = operation
    const to = endedAt ?? processOf(history, process).endedAt ?? invokedAt
    const span = afterPause(history, operation, to)
    if (granted.has(operation) || UNLIMITED_CALLS.includes(call)) continue
    if (
      to - span.from < SETTLE_LIMIT_MS ||
      to - span.from < SETTLE_LIMIT_MS + stalledMs(history, span)
    )
      continue
    yield { check: 'liveness', message: `${id} ${call} did not settle`, lock, process, ...span }
  }
  for (const operation of history.operations) {
    const { id, call, lock, process, refusal } = operation
    const span = afterPause(history, operation, spanOf(operation).to)
    if (!call.startsWith('try') || refusal === undefined) continue
    const routineMs = history.injections
      .filter((each) => each.isServerEvent && each.isRoutine && intersects(each, span))
      .reduce((sum, each) => sum + Math.min(each.to, span.to) - Math.max(each.from, span.from), 0)
    const ownMs = span.to - span.from - routineMs - 2 * stalledMs(history, span)
    if (ownMs < REPLY_LIMIT_MS) continue
    if (processOf(history, process).startedAt > span.from - 5000) continue
    const isExempt = isDisturbed(history, span, operation)
    yield { check: 'liveness', message: `${id} ${call} was slow`, lock, process, isExempt, ...span }
  }
}

/** The part of a call that is not spent on a recovery pause, which `tryRun` waits out. */
function afterPause({ injections }: History, { call, invokedAt }: Operation, to: number): Span {
  if (!call.endsWith('tryRun')) return { from: invokedAt, to }
  const events = injections.filter((each) => each.isServerEvent && each.from < to)
  const pausedUntil = Math.max(invokedAt, ...events.map((each) => each.to + MAX_PAUSE_MS))
  return { from: Math.min(pausedUntil, to), to }
}

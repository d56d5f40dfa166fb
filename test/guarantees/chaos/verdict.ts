import { excuseFor } from './assumptions.ts'
import { checkers, workloads } from './catalog.ts'
import type { History } from './history.ts'
import type { Violation } from './violation.ts'

export interface Verdict {
  readonly violations: readonly Violation[]
  readonly excused: readonly (Violation & { readonly assumption: string })[]
}

/** Applies every checker, and sets aside the violations that a broken assumption explains. */
export function checkHistory(history: History): Verdict {
  const general = [...checkers.values()].flatMap((check) => [...check(history)])
  const specific = history.plan.workloads.flatMap(({ type, id, options }) => [
    ...(workloads.get(type)?.check?.(history, id, options) ?? []),
  ])
  const violations: Violation[] = []
  const excused: Verdict['excused'][number][] = []
  for (const violation of [...general, ...specific].sort((a, b) => a.to - b.to)) {
    const assumption = excuseFor(violation, history)
    if (assumption === undefined) violations.push(violation)
    else excused.push({ ...violation, assumption })
  }
  return { violations, excused }
}

import { excuseFor } from './assumptions.ts'
import { checkers, workloads } from './catalog.ts'
import type { History } from './history.ts'
import type { Violation } from './violation.ts'

export interface Verdict {
  readonly violations: readonly Violation[]
  readonly excused: readonly (Violation & { readonly assumption: string })[]
  readonly exempt: readonly Violation[]
}

/** Applies every checker, and sets aside what a fault or a broken assumption explains. */
export function checkHistory(history: History): Verdict {
  const general = [...checkers.values()].flatMap((check) => [...check(history)])
  const specific = history.plan.workloads.flatMap(({ type, id, options }) => [
    ...(workloads.get(type)?.check?.(history, id, options) ?? []),
  ])
  const violations: Violation[] = []
  const excused: Verdict['excused'][number][] = []
  const all = [...general, ...specific].sort((a, b) => a.to - b.to)
  for (const violation of all.filter(({ isExempt }) => !isExempt)) {
    const assumption = excuseFor(violation, history)
    if (assumption === undefined) violations.push(violation)
    else excused.push({ ...violation, assumption })
  }
  return { violations, excused, exempt: all.filter(({ isExempt }) => isExempt) }
}

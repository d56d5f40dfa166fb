import { checkRepeats } from './checks/repeats.ts'
import { checkRows } from './checks/rows.ts'
import { checkSlots } from './checks/slots.ts'
import { checkTicks } from './checks/ticks.ts'
import type { Violation } from './checks/violation.ts'
import type { History } from './history.ts'
import { subjectsOf } from './queries.ts'

export function checkBacklog(history: History): Violation[] {
  const subjects = subjectsOf(history)
  const ofJobs = [checkTicks, checkRepeats, checkRows].flatMap((check) =>
    subjects.flatMap((subject) => [...check(history, subject)]),
  )
  return [...ofJobs, ...checkSlots(history, subjects)]
}

/** The commands that control a family, and the failures that still need one. */
import type { Command } from '../../../core/status/command.ts'
import { summarizeFailures } from '../../../core/status/family-failures.ts'
import { jobProblem } from '../../../core/status/problems.ts'
import type { JobReport } from '../../../index.ts'

export interface Repair {
  /** The number of jobs for which `command` would add a request. */
  readonly failed: number
  readonly command: Command
}

export function familyCommand(flag: 'defer-family' | 'resume-family', name: string): Command {
  return { action: flag, name }
}

/** An absolute time selects the same failures however late the command is run. */
export function retryCommand(name: string, since: number): Command {
  return { action: 'retry-family', name, since }
}

/** The rerun of the family's current incident, unless all of its failed ticks have a request. */
export function findRepair(name: string, jobs: readonly JobReport[]): Repair | undefined {
  const failures = jobs.filter((job) => job.family === name && job.failed && jobProblem(job))
  if (failures.length === 0) return undefined
  // Requested reruns count here, or old failures would become the incident after its repair.
  const { since, unrequested } = summarizeFailures(
    name,
    failures.map((job) => ({ job })),
  )
  return unrequested === 0 ? undefined : { failed: unrequested, command: retryCommand(name, since) }
}

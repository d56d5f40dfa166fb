/** The state of each family of `scheduleEach`, as its controls need it. */
import type { ControlsSnapshot } from '../../core/jobs/controls.ts'
import { familyOf } from '../../core/jobs/family-state.ts'
import { coversFamily } from '../../core/status/families.ts'
import { summarizeFailures } from '../../core/status/family-failures.ts'
import type { ProblemGroup } from '../../core/status/groups.ts'
import { groupBy } from '../../core/util/graph.ts'
import type { JobReport, Problem, StatusReport } from '../../index.ts'
import type { Family } from '../protocol/views.ts'

export function hasFamilies({ jobs, deferredFamilies }: StatusReport): boolean {
  return deferredFamilies !== undefined || jobs.some(({ family }) => family !== undefined)
}

/** It shares its type with a failing `list`, so only the title tells them apart. */
export function isIgnoredDeferral({ title }: Problem): boolean {
  return title === 'Deferral ignored'
}

export function toFamilies(
  { jobs, problems, deferredFamilies = [] }: StatusReport,
  groups: readonly ProblemGroup[],
  controls: ControlsSnapshot | undefined,
  prefix: string | undefined,
): Map<string, Family> {
  const names = new Set([
    ...deferredFamilies.map(({ name }) => name),
    ...jobs.flatMap(({ family }) => family ?? []),
  ])
  const ignored = new Set(problems.filter(isIgnoredDeferral).flatMap(({ names }) => names))
  const grouped = new Map(groups.map((group) => [group.family?.name, group.problems]))
  const failed = groupBy(failedJobs(problems), ({ family }) => (family ? [family] : []))
  const toFamily = (name: string): Family => {
    const { revision = 0, deferredAt } =
      (controls && familyOf(controls.shared, name).deferral) ?? {}
    const isCovered = coversFamily(prefix, name)
    // A single failed job forms no group.
    const group = grouped.get(name)
    const members = group ? failedJobs(group) : failed.get(name)
    return {
      name,
      isCovered,
      revision,
      deferredMs:
        controls && deferredAt !== undefined ? Math.max(0, controls.nowMs - deferredAt) : undefined,
      isIgnored: ignored.has(name),
      failures: isCovered && members ? toFailures(name, members) : undefined,
    }
  }
  return new Map([...names].map((name) => [name, toFamily(name)]))
}

function failedJobs(problems: readonly Problem[]): JobReport[] {
  return problems.flatMap((each) => ('job' in each && each.job.failed ? each.job : []))
}

function toFailures(name: string, jobs: readonly JobReport[]): Family['failures'] {
  const members = jobs.map((job) => ({ job }))
  const { since, older, requested, unrequested } = summarizeFailures(name, members)
  return { count: jobs.length, since, older, requested, unrequested }
}

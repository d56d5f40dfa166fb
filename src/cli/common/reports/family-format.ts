import type { FamilyFailures } from '../../../core/families/failures.ts'
import type { ProblemGroup } from '../../../core/status/groups.ts'
import { count, duration } from '../../terminal/text.ts'

/** A heading for a family's failed jobs, then its most frequent errors and its waiting reruns. */
export function formatFailures(
  problems: ProblemGroup['problems'],
  { name, errors, requested, isDeferred }: FamilyFailures,
  maxErrors: number,
): string[] {
  const details = errors.slice(0, maxErrors).map(({ cause, count: jobs }) => {
    // Similar errors differ in their IDs, so the line names the job that has this one.
    const example = problems.find((problem) => problem.cause === cause)?.names[0]
    return `${example}${jobs > 1 ? ` and ${jobs - 1} more` : ''}: ${cause}`
  })
  const others = errors.slice(maxErrors).reduce((sum, error) => sum + error.count, 0)
  if (others > 0) {
    details.push(
      `… and ${count(others, 'job')} with ${count(errors.length - maxErrors, 'other error')}`,
    )
  }
  if (requested > 0) {
    const wait = isDeferred ? 'until the family is resumed' : 'for a process with a free slot'
    details.push(`Pending: ${count(requested, 'requested rerun')}, waiting ${wait}`)
  }
  const age = duration(problems[0].ageMs ?? 0)
  return [
    `${name}: ${problems.length} jobs of this family have failed, the first ${age} ago`,
    ...details.map((line) => `  ${line}`),
  ]
}

import { coversFamily, type DeferredFamily } from '../../../core/status/families.ts'
import type { StatusReport } from '../../../index.ts'
import { describeRetryFirst } from '../../../operator/actions/families.ts'
import { duration } from '../../terminal/text.ts'
import { familyCommand, findRepair } from './family-repair.ts'
import { LIST_JOB_PROBLEMS, type Sections } from './problem-format.ts'

/** The section of `status` and `jobs` that says how to end each deferral. */
export function formatDeferrals(
  report: Pick<StatusReport, 'deferredFamilies' | 'jobs' | 'location'>,
  sections: Sections,
): string[] {
  const { deferredFamilies = [], jobs, location } = report
  const formatSteps = (name: string): string[] => {
    // The hidden jobs may have failed, and the commands would reach them.
    if (!coversFamily(sections.prefix, name)) {
      return sections.advice('For its commands, run holdfast status without a prefix.', [])
    }
    const resume = familyCommand('resume-family', name)
    const repair = findRepair(name, jobs)
    return repair
      ? sections.advice(describeRetryFirst(repair.failed), [repair.command, resume], location)
      : sections.advice('When the cause is fixed, resume it.', [resume], location)
  }
  const format = ({ name, ageMs }: DeferredFamily): string[] => [
    ...sections.wrap([`${name}: deferred for ${duration(ageMs)}`]),
    ...formatSteps(name),
  ]
  const oldestFirst = deferredFamilies.toSorted((a, b) => b.ageMs - a.ageMs)
  return sections.list('Deferred families', oldestFirst, format, LIST_JOB_PROBLEMS)
}

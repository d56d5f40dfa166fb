import type { ControlsSnapshot } from '../../../core/jobs/controls.ts'
import type { Command } from '../../../core/status/command.ts'
import { coversFamily, type DeferredFamily } from '../../../core/status/families.ts'
import type { StatusReport } from '../../../index.ts'
import { deferralOf, rerunBeforeResuming } from '../../../operator/families/state.ts'
import { duration } from '../../terminal/text.ts'
import { LIST_JOB_PROBLEMS, type Sections } from './problem-format.ts'

/** The section of `status` and `jobs` that says how to end each deferral. */
export function formatDeferrals(
  report: Pick<StatusReport, 'deferredFamilies' | 'jobs' | 'location'>,
  controls: ControlsSnapshot | undefined,
  sections: Sections,
): string[] {
  const { deferredFamilies = [], jobs, location } = report
  const formatSteps = (name: string): string[] => {
    // The hidden jobs may have failed, and the commands would reach them.
    if (!coversFamily(sections.prefix, name)) {
      return sections.advice('For its commands, run holdfast status without a prefix.', [])
    }
    const ifRevision = deferralOf(controls, name).revision
    const resume: Command = { action: 'resume-family', name, ifRevision }
    const rerun = rerunBeforeResuming(name, jobs)
    if (!rerun) return sections.advice('When the cause is fixed, resume it.', [resume], location)
    const advice = `When the cause is fixed, rerun its failed ticks, and then resume it. ${rerun.advice}`
    return sections.advice(advice, [rerun.action, resume], location)
  }
  const format = ({ name, ageMs }: DeferredFamily): string[] => [
    ...sections.wrap([`${name}: deferred for ${duration(ageMs)}`]),
    ...formatSteps(name),
  ]
  const oldestFirst = deferredFamilies.toSorted((a, b) => b.ageMs - a.ageMs)
  return sections.list('Deferred families', oldestFirst, format, LIST_JOB_PROBLEMS)
}

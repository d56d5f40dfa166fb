/** The errors for a control whose name matches nothing. */
import { formatLocation } from '../../../core/contract/location.ts'
import type { Holdfast, JobReport } from '../../../index.ts'
import type { JobAction } from '../../../ui/protocol/job-actions.ts'
import { CliError, EXIT } from '../../common/exit.ts'
import { familyCommand, findRepair } from '../../common/family-repair.ts'
import type { Replies } from './replies.ts'

export function unknownFamily({ location }: Holdfast, name: string): CliError {
  const family = `no family named ${JSON.stringify(name)}`
  const where = formatLocation(location)
  return new CliError(EXIT.failed, `${family} has recorded a job in ${where}. Nothing was changed.`)
}

/** If the name is that of a family, the error says how to control the family instead. */
export async function unknownJob(
  holdfast: Holdfast,
  action: JobAction | 'forget',
  name: string,
  replies: Replies,
): Promise<CliError> {
  const quoted = JSON.stringify(name)
  const rows = (await holdfast.jobs({ prefix: `${name}:` })).filter((job) => job.family === name)
  if (rows.length === 0) {
    const where = formatLocation(holdfast.location)
    return new CliError(EXIT.failed, `no job is named ${quoted} in ${where}.`)
  }
  const example = JSON.stringify((rows[0] as JobReport).name)
  const defer = replies.suggest(familyCommand('defer-family', name), holdfast)
  const resume = replies.suggest(familyCommand('resume-family', name), holdfast)
  const repair = findRepair(name, rows)
  const retry = repair
    ? `To rerun the family's failed ticks: ${replies.suggest(repair.command, holdfast)}`
    : "To rerun a family's failed ticks, use --retry-family with --since."
  const advice = {
    pause: `To hold back the whole family: ${defer}`,
    cancel: `To hold back the whole family, including its retries and requests: ${defer}`,
    resume: `To end the family's deferral: ${resume}`,
    'run-now': retry,
    'retry-failed': retry,
    forget: 'To remove the family, follow "Remove rows or a family" in the manual.',
  }[action]
  const mistake = `${quoted} is a family, but --${action} takes one job, such as ${example}.`
  return new CliError(EXIT.failed, `${mistake} Nothing was changed. ${advice}`)
}

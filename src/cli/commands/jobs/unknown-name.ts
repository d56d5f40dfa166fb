/** The errors for a control whose name matches nothing. */
import { formatLocation } from '../../../core/contract/location.ts'
import { hasJobs } from '../../../core/families/deferral.ts'
import type { Command, Option } from '../../../core/status/command.ts'
import type { Holdfast } from '../../../index.ts'
import type { JobAction } from '../../../operator/actions/jobs.ts'
import { CliError, EXIT } from '../../common/errors/exit.ts'
import type { Replies } from './replies.ts'

export function unknownFamily(
  { location }: Holdfast,
  name: string,
  effect = 'Nothing was changed.',
): CliError {
  const family = `no family named ${JSON.stringify(name)}`
  const where = formatLocation(location)
  return new CliError(EXIT.failed, `${family} has recorded a job in ${where}. ${effect}`)
}

/** If the name is that of a family, the error says how to control the family instead. */
export async function unknownJob(
  holdfast: Holdfast,
  action: JobAction | 'forget',
  name: string,
  replies: Replies,
): Promise<CliError> {
  const quoted = JSON.stringify(name)
  if (!(await hasJobs(holdfast.runtime, name))) {
    const where = formatLocation(holdfast.location)
    return new CliError(EXIT.failed, `no job is named ${quoted} in ${where}.`)
  }
  const suggest = (command: Command): string => replies.suggest(command, holdfast)
  const defer = suggest({ action: 'defer-family', name })
  const resume = suggest({ action: 'resume-family', name })
  const options: Option[] = [
    ['retry-family', name],
    ['since', '1h'],
  ]
  const retry = `To rerun the family's failures of the last hour: ${suggest({ name: 'jobs', options })}`
  const advice = {
    pause: `To hold back the whole family: ${defer}`,
    cancel: `To hold back the whole family, including its retries and requests: ${defer}`,
    resume: `To end the family's deferral: ${resume}`,
    'run-now': retry,
    'retry-failed': retry,
    forget: 'To remove the family, follow "Remove rows or a family" in the manual.',
  }[action]
  const mistake = `${quoted} is a family, but --${action} takes one job, such as ${name}:<id>.`
  return new CliError(EXIT.failed, `${mistake} Nothing was changed. ${advice}`)
}

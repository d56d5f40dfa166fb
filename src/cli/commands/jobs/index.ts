import { formatLocation } from '../../../core/contract/location.ts'
import { jobProblem } from '../../../core/status/problems.ts'
import { redactReport } from '../../../core/status/redact.ts'
import type { Holdfast } from '../../../index.ts'
import { durationOption, parseArguments, readPositionals } from '../../common/arguments.ts'
import { resolveUrl, withHoldfast } from '../../common/connection.ts'
import { CliError, EXIT } from '../../common/exit.ts'
import { JOBS } from '../../specs/jobs.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { tableOptionsFor } from '../../terminal/style.ts'
import { jsonLine } from '../../terminal/text.ts'
import { readControl } from './control.ts'
import { formatJobHistory, formatJobTable } from './format.ts'

/** `holdfast jobs`: prints the run history of scheduled jobs, or controls one. */
export async function jobs(args: readonly string[], io: CommandStreams): Promise<number> {
  const parsed = parseArguments(JOBS, args)
  const [prefix = ''] = readPositionals(JOBS, parsed, 1)
  const graceMs = durationOption(parsed, 'grace')
  const control = readControl(parsed, prefix, io)
  const print = (lines: readonly string[]) =>
    io.stdout.write(lines.map((line) => `${line}\n`).join(''))
  const url = resolveUrl(parsed, io.env)
  // A control must not create the store: its schema would belong to the operator's role.
  const readOnly = control === undefined || (await withHoldfast(url, { readOnly: true }, isMissing))
  return await withHoldfast(url, { readOnly }, async (holdfast) => {
    if (control !== undefined && !readOnly) return await control(holdfast)
    const where = formatLocation(holdfast.location)
    if (control !== undefined) throw new CliError(EXIT.failed, `no job is recorded in ${where}.`)
    const reports = redactReport(await holdfast.jobs({ prefix, graceMs }))
    // A check for a job that never ran, or whose history was lost, must not pass.
    if (reports.length === 0 && prefix !== '') {
      throw new CliError(
        EXIT.failed,
        `no job name starts with ${JSON.stringify(prefix)} in ${where}.`,
      )
    }
    const format = parsed.options['runs'] ? formatJobHistory : formatJobTable
    if (parsed.options['json']) print(reports.map((report) => jsonLine(report)))
    else if (reports.length === 0) print([`No jobs are recorded in ${where}.`])
    else print(format(reports, tableOptionsFor(io)))
    return reports.some(jobProblem) ? EXIT.failed : EXIT.ok
  })
}

function isMissing({ location }: Holdfast): Promise<boolean> {
  return Promise.resolve(location.missing !== undefined)
}

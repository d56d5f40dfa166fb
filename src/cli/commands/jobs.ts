import { formatLocation } from '../../core/contract/location.ts'
import { jobProblem } from '../../core/status/problems.ts'
import { redactReport } from '../../core/status/redact.ts'
import type { Holdfast } from '../../index.ts'
import {
  durationOption,
  parseArguments,
  readPositionals,
  stringOption,
} from '../common/arguments.ts'
import { resolveUrl, withHoldfast } from '../common/connection.ts'
import { CliError, EXIT, usageError } from '../common/exit.ts'
import { formatJobHistory, formatJobTable } from '../common/job-format.ts'
import { JOBS } from '../specs/jobs.ts'
import type { CommandStreams } from '../terminal/streams.ts'
import { tableOptionsFor } from '../terminal/style.ts'
import { jsonLine, visible } from '../terminal/text.ts'

/** `holdfast jobs`: prints the run history of scheduled jobs. */
export async function jobs(args: readonly string[], io: CommandStreams): Promise<number> {
  const parsed = parseArguments(JOBS, args)
  const [prefix = ''] = readPositionals(JOBS, parsed, 1)
  const json = parsed.options['json'] === true
  const graceMs = durationOption(parsed, 'grace')
  const name = stringOption(parsed, 'forget')
  if (name !== undefined && prefix !== '')
    throw usageError('--forget takes one name and no prefix.')
  const print = (lines: readonly string[]) =>
    io.stdout.write(lines.map((line) => `${line}\n`).join(''))
  const readOnly = name === undefined
  return await withHoldfast(resolveUrl(parsed, io.env), { readOnly }, async (holdfast) => {
    const where = formatLocation(holdfast.location)
    if (name !== undefined) {
      await forget(holdfast, name, where)
      print([
        json ? jsonLine({ name, forgotten: true }) : `Deleted the history of ${visible(name)}.`,
      ])
      return EXIT.ok
    }
    const reports = redactReport(await holdfast.jobs({ prefix, graceMs }))
    // A check for a job that never ran, or whose history was lost, must not pass.
    if (reports.length === 0 && prefix !== '') {
      throw new CliError(
        EXIT.failed,
        `no job name starts with ${JSON.stringify(prefix)} in ${where}.`,
      )
    }
    const format = parsed.options['runs'] ? formatJobHistory : formatJobTable
    if (json) print(reports.map((report) => jsonLine(report)))
    else if (reports.length === 0) print([`No jobs are recorded in ${where}.`])
    else print(format(reports, tableOptionsFor(io)))
    return reports.some(jobProblem) ? EXIT.failed : EXIT.ok
  })
}

async function forget(holdfast: Holdfast, name: string, where: string): Promise<void> {
  const quoted = JSON.stringify(name)
  const existed = await holdfast.forgetJob(name).catch((error: unknown) => {
    if ((error as { code?: unknown }).code !== 'HOLDFAST_ACQUIRE_TIMEOUT') throw error
    const advice = 'Check it with holdfast show, and retry when it is free.'
    throw new CliError(EXIT.timeout, `the lock of job ${quoted} is unavailable. ${advice}`)
  })
  if (!existed) throw new CliError(EXIT.failed, `no job is named ${quoted} in ${where}.`)
}

import type { Holdfast } from '../../../index.ts'
import { CliError, EXIT } from '../../common/errors/exit.ts'
import { onWarning } from '../../common/warnings/warnings.ts'
import { duration } from '../../terminal/text.ts'
import type { Replies } from './replies.ts'
import { unknownJob } from './unknown-name.ts'

const JOB_REMAINS = 'A process still schedules this job, so it comes back. Use --pause to stop it.'

/** A pause would keep the row's ID stored. */
const ROW_REMAINS =
  'A process still has this row, so its job comes back. Remove the row, wait a minute, and repeat this command.'

/** `--forget`. It deletes the history even if a process still schedules the job. */
export async function forget(holdfast: Holdfast, name: string, replies: Replies): Promise<number> {
  const isRow = (await holdfast.job(name))?.family !== undefined
  const scheduled = await deleteHistory(holdfast, name, replies)
  replies.result({ name, forgotten: true, scheduled }, `Deleted the history of ${name}.`)
  if (scheduled) replies.warn(isRow ? ROW_REMAINS : JOB_REMAINS)
  return EXIT.ok
}

/** Resolves to whether a process still schedules the job. */
async function deleteHistory(holdfast: Holdfast, name: string, replies: Replies): Promise<boolean> {
  try {
    const { status } = await holdfast.retireJob(name)
    if (status === 'unknown') throw await unknownJob(holdfast, 'forget', name, replies)
    if (status === 'forgotten') return false
    // The library's own warning is advice for callers of its API.
    onWarning(() => {})
    await holdfast.forgetJob(name)
    return true
  } catch (error) {
    if ((error as { code?: unknown }).code !== 'HOLDFAST_ACQUIRE_TIMEOUT') throw error
    const holder = (await holdfast.inspect(name))?.holders[0]
    // Ending the hold here would let a machine that still has the job repeat this period's run.
    const advice =
      holder?.identity === ''
        ? `A minimum hold or lock delay keeps other machines from repeating the last run for another ${duration(holder.ttlMs)}. ` +
          'Retry after that. If no crontab has the job any more, end it now with holdfast release <name> --force.'
        : 'Check it with holdfast show, and retry when it is free.'
    const quoted = JSON.stringify(name)
    throw new CliError(EXIT.timeout, `the lock of job ${quoted} is unavailable. ${advice}`)
  }
}

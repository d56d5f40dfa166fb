/** `--defer-family`, `--resume-family` and `--retry-family`. */
import { formatLocation } from '../../../core/contract/location.ts'
import { readControlsSnapshot } from '../../../core/jobs/controls.ts'
import { hasJobs } from '../../../core/jobs/family-deferral.ts'
import { familyOf } from '../../../core/jobs/family-state.ts'
import type { Holdfast, RetryFamilyResult } from '../../../index.ts'
import {
  describeDeferral,
  describeResumption,
  describeRetry,
  describeRetryFirst,
  FAMILY_ACTIONS,
  type FamilyAction,
  LOST_DEFERRAL,
  OLDER_WORKERS,
} from '../../../operator/actions/families.ts'
import type { Arguments } from '../../common/arguments/arguments.ts'
import { confirm, needsConfirmation } from '../../common/arguments/confirm.ts'
import { CliError, EXIT } from '../../common/errors/exit.ts'
import { watchInterrupts } from '../../common/interrupts.ts'
import { findRepair, retryCommand } from '../../common/reports/family-repair.ts'
import { formatTick } from '../../common/reports/job-format.ts'
import { count, duration, visible } from '../../terminal/text.ts'
import { Progress } from './progress.ts'
import type { Control, Replies } from './replies.ts'
import { readSince } from './times.ts'
import { unknownFamily } from './unknown-name.ts'

interface Call {
  readonly holdfast: Holdfast
  readonly action: FamilyAction
  readonly name: string
  readonly isInteractive: boolean
  readonly replies: Replies
}

export function readFamilyControl(
  action: FamilyAction,
  name: string,
  args: Arguments,
  replies: Replies,
): Control {
  const sinceAt = action === 'retry-family' ? readSince(args) : undefined
  const isInteractive = needsConfirmation(args)
  return async (holdfast) => {
    const call = { holdfast, action, name, isInteractive, replies }
    try {
      if (sinceAt) return await retry(call, sinceAt)
      return await (action === 'defer-family' ? defer(call) : resume(call))
    } catch (error) {
      // The shared record of controls is full, which is not a bug.
      const isFull = error instanceof RangeError && !('isInvalidInput' in error)
      throw isFull ? new CliError(EXIT.failed, error.message) : error
    }
  }
}

/** It does not read the family's jobs, which would delay it in an emergency. */
async function defer(call: Call): Promise<number> {
  const { holdfast, name, replies } = call
  if (!(await isConfirmed(call))) return EXIT.failed
  const { status } = await holdfast.deferFamily(name)
  if (status === 'unknown') throw unknownFamily(holdfast, name)
  const message = `${name}: ${describeDeferral(status)} holdfast status prints the commands.`
  replies.result({ name, status }, message)
  replies.warn(OLDER_WORKERS)
  return EXIT.ok
}

async function resume(call: Call): Promise<number> {
  const { holdfast, name, isInteractive, replies } = call
  const { deferredAt, nowMs } = await readFamily(call)
  const jobs = deferredAt === undefined ? [] : await holdfast.jobs({ prefix: `${name}:` })
  const repair = findRepair(name, jobs)
  const advice = repair && describeRetryFirst(repair.failed)
  const command = repair && replies.suggest(repair.command, holdfast)
  if (repair && !isInteractive) replies.warn(`${advice} To rerun what is left: ${command}`)
  // The command may have been copied during an earlier deferral.
  const age =
    deferredAt === undefined
      ? 'It is not deferred.'
      : `It has been deferred for ${duration(nowMs - deferredAt)}.`
  const note = repair ? `${age} ${advice} Answer no, and run this first:` : age
  if (!(await isConfirmed(call, note, command))) return EXIT.failed
  const { status } = await holdfast.resumeFamily(name)
  if (status === 'unknown') throw unknownFamily(holdfast, name, LOST_DEFERRAL)
  replies.result({ name, status }, `${name}: ${describeResumption(status)}`)
  return EXIT.ok
}

async function retry(call: Call, sinceAt: (nowMs: number) => number): Promise<number> {
  const { holdfast, name, replies } = call
  const { nowMs } = await readFamily(call)
  const since = sinceAt(nowMs)
  const period = `That time began at ${formatTick(since)}, ${duration(nowMs - since)} ago.`
  if (!(await isConfirmed(call, period))) return EXIT.failed
  // An exit within a batch would leave the lock of all controls held until it expires.
  const { signal, dispose } = watchInterrupts(replies.io.stdout)
  const progress = new Progress(replies)
  let result: RetryFamilyResult = { jobs: 0, requested: 0, skipped: 0 }
  try {
    for await (const totals of holdfast.retryFamilyInBatches(name, { since, signal })) {
      result = { jobs: totals.jobs, requested: totals.requested, skipped: totals.skipped }
      progress.update(totals)
    }
  } catch (error) {
    progress.clear()
    if (error instanceof Error && 'isInvalidInput' in error) throw error
    const stored =
      result.requested > 0 ? `At least ${count(result.requested, 'rerun')} will` : 'Some reruns may'
    const again = replies.suggest(retryCommand(name, since), holdfast)
    replies.warn(
      `The command did not finish. ${stored} still start. It is safe to repeat: ${again}`,
    )
    if (signal.aborted) return signal.reason as number
    throw error
  } finally {
    progress.clear()
    dispose()
  }
  if (result.jobs === 0) throw unknownFamily(holdfast, name)
  const message = describeRetry(result, (await readFamily(call)).deferredAt !== undefined)
  const start = result.requested + result.skipped === 0 ? ` ${period}` : ''
  replies.result({ name, ...result }, `${name}: ${message}${start}`)
  // Even without a request, or a script would stop before it resumes the family.
  return EXIT.ok
}

async function readFamily({
  holdfast,
  name,
}: Call): Promise<{ deferredAt: number | undefined; nowMs: number }> {
  const { shared, nowMs } = await readControlsSnapshot(holdfast.runtime)
  return { deferredAt: familyOf(shared, name).deferral?.deferredAt, nowMs }
}

async function isConfirmed(call: Call, note?: string, command?: string): Promise<boolean> {
  const { holdfast, action, name, isInteractive, replies } = call
  if (!isInteractive) return true
  // A deferral outlives the histories, and a process can hold one that the engine has lost.
  const mayApply =
    action === 'resume-family' ||
    (await readFamily(call)).deferredAt !== undefined ||
    (await hasJobs(holdfast.runtime, name))
  if (!mayApply) throw unknownFamily(holdfast, name)
  const { effect, question } = FAMILY_ACTIONS[action]
  const heading = visible(`Family ${name} in ${formatLocation(holdfast.location)}`)
  const notice = [heading, effect, ...(note ? [note] : [])].join('\n')
  return await confirm(notice, question, replies.io.stderr, command)
}

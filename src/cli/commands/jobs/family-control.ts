/** `--defer-family`, `--resume-family` and `--retry-family`. */
import { formatLocation } from '../../../core/contract/location.ts'
import { hasJobs } from '../../../core/families/deferral.ts'
import type { Holdfast } from '../../../index.ts'
import {
  describeRetry,
  FAMILY_ACTIONS,
  type FamilyAction,
  type FamilyRerun,
  LOST_DEFERRAL,
} from '../../../operator/actions/families.ts'
import { changeDeferral, rerunFamily } from '../../../operator/families/control.ts'
import {
  readDeferral,
  readRerunCaution,
  rerunBeforeResuming,
} from '../../../operator/families/state.ts'
import type { Arguments } from '../../common/arguments/arguments.ts'
import { confirm, needsConfirmation } from '../../common/arguments/confirm.ts'
import { CliError, EXIT } from '../../common/errors/exit.ts'
import { watchInterrupts } from '../../common/interrupts.ts'
import { formatTick } from '../../common/reports/job-format.ts'
import { count, duration, visible } from '../../terminal/text.ts'
import { type Counts, Progress } from './progress.ts'
import type { Control, Replies } from './replies.ts'
import { readSince, readTime } from './times.ts'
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
  const perform = readAction(action, args)
  const isInteractive = needsConfirmation(args)
  return async (holdfast) => {
    try {
      return await perform({ holdfast, action, name, isInteractive, replies })
    } catch (error) {
      // The shared record of controls is full, which is not a bug.
      const isFull = error instanceof RangeError && !('isInvalidInput' in error)
      throw isFull ? new CliError(EXIT.failed, error.message) : error
    }
  }
}

function readAction(action: FamilyAction, args: Arguments): (call: Call) => Promise<number> {
  switch (action) {
    case 'defer-family':
      return defer
    case 'resume-family': {
      const ifRevision = readTime(args, 'if-deferred-at')
      return (call) => resume(call, ifRevision)
    }
    case 'retry-family': {
      const sinceAt = readSince(args)
      return (call) => retry(call, sinceAt)
    }
  }
}

/** It does not read the family's jobs, which would delay it in an emergency. */
async function defer(call: Call): Promise<number> {
  const { holdfast, name, replies } = call
  if (!(await isConfirmed(call))) return EXIT.failed
  const { status, reply } = await changeDeferral(holdfast, 'defer-family', name, undefined)
  if (status === 'unknown') throw unknownFamily(holdfast, name)
  replies.result({ name, status }, `${name}: ${reply.message} holdfast status prints the commands.`)
  return EXIT.ok
}

async function resume(call: Call, ifRevision: number | undefined): Promise<number> {
  const { holdfast, name, isInteractive, replies } = call
  const { deferredMs } = await readDeferral(holdfast, name)
  const jobs = deferredMs === undefined ? [] : await holdfast.jobs({ prefix: `${name}:` })
  const rerun = rerunBeforeResuming(name, jobs)
  const command = rerun && replies.suggest(rerun.action, holdfast)
  const age =
    deferredMs === undefined
      ? 'It is not deferred.'
      : `It has been deferred for ${duration(deferredMs)}.`
  const note = rerun ? `${age} ${rerun.advice} Answer no, and run this first:` : age
  if (!(await isConfirmed(call, note, command))) return EXIT.failed
  const { status, reply } = await changeDeferral(holdfast, 'resume-family', name, ifRevision)
  if (status === 'unknown') throw unknownFamily(holdfast, name, LOST_DEFERRAL)
  if (status === 'superseded') {
    const next = 'holdfast status prints the command for the current deferral.'
    throw new CliError(EXIT.failed, `${name}: ${reply.message} ${next}`)
  }
  if (rerun && !isInteractive) replies.warn(`${rerun.advice} To rerun what is left: ${command}`)
  replies.result({ name, status }, `${name}: ${reply.message}`)
  return EXIT.ok
}

async function retry(call: Call, sinceAt: (nowMs: number) => number): Promise<number> {
  const { holdfast, name, replies } = call
  const { nowMs } = await readDeferral(holdfast, name)
  const since = sinceAt(nowMs)
  const period = `That time began at ${formatTick(since)}, ${duration(nowMs - since)} ago.`
  const caution = await readRerunCaution(holdfast, name, since)
  if (!(await isConfirmed(call, caution ? `${period} ${caution}` : period))) return EXIT.failed
  if (!call.isInteractive) replies.warn(caution)
  // An exit within a batch would leave the lock of all controls held until it expires.
  const { signal, dispose } = watchInterrupts(replies.io.stdout)
  const progress = new Progress(replies)
  let stored = 0
  const onProgress = (counts: Counts): boolean => {
    stored = counts.requested
    progress.update(counts)
    return true
  }
  let result: FamilyRerun
  try {
    result = await rerunFamily(holdfast, name, { since, signal, onProgress })
  } catch (error) {
    progress.clear()
    if (error instanceof Error && 'isInvalidInput' in error) throw error
    const reruns = stored > 0 ? `At least ${count(stored, 'rerun')} will` : 'Some reruns may'
    const again = replies.suggest({ action: 'retry-family', name, since }, holdfast)
    replies.warn(
      `The command did not finish. ${reruns} still start. It is safe to repeat: ${again}`,
    )
    if (signal.aborted) return signal.reason as number
    throw error
  } finally {
    progress.clear()
    dispose()
  }
  const { jobs, requested, skipped, isDeferred } = result
  if (jobs === 0) throw unknownFamily(holdfast, name)
  const start = requested + skipped === 0 ? ` ${period}` : ''
  const message = `${name}: ${describeRetry(result, isDeferred)}${start}`
  replies.result({ name, jobs, requested, skipped }, message)
  // Even without a request, or a script would stop before it resumes the family.
  return EXIT.ok
}

async function isConfirmed(call: Call, note?: string, command?: string): Promise<boolean> {
  const { holdfast, action, name, isInteractive, replies } = call
  if (!isInteractive) return true
  // A deferral outlives the histories, and a process can hold one that the engine has lost.
  const mayApply =
    action === 'resume-family' ||
    (await readDeferral(holdfast, name)).deferredMs !== undefined ||
    (await hasJobs(holdfast.runtime, name))
  if (!mayApply) throw unknownFamily(holdfast, name)
  const { effect, question } = FAMILY_ACTIONS[action]
  const heading = visible(`Family ${name} in ${formatLocation(holdfast.location)}`)
  const notice = [heading, effect, ...(note ? [note] : [])].join('\n')
  return await confirm(notice, question, replies.io.stderr, command)
}

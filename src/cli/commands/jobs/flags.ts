/** Checks the flags of `holdfast jobs` that ask for a change. */
import { FAMILY_ACTIONS, type FamilyAction } from '../../../operator/actions/families.ts'
import { JOB_ACTIONS, type JobAction } from '../../../operator/actions/jobs.ts'
import { type Arguments, stringOption } from '../../common/arguments/arguments.ts'
import { usageError } from '../../common/errors/exit.ts'
import { readTime } from './times.ts'

export interface ControlFlags<Action = JobAction | FamilyAction | 'forget'> {
  readonly action: Action
  /** The job or the family. */
  readonly name: string
  readonly tick: number | undefined
  readonly ifTick: number | undefined
  readonly sameError: boolean
  readonly ifError: string | undefined
}

const ACTIONS = [
  ...(Object.keys(JOB_ACTIONS) as JobAction[]),
  ...(Object.keys(FAMILY_ACTIONS) as FamilyAction[]),
  'forget',
] as const

/** Returns `undefined` if no flag names an action, and throws for flags that do not go together. */
export function readControlFlags(args: Arguments, prefix: string): ControlFlags | undefined {
  const [action, other] = ACTIONS.filter((flag) => stringOption(args, flag) !== undefined)
  const [tick, ifTick] = [readTime(args, 'tick'), readTime(args, 'if-tick')]
  if (tick !== undefined && action !== 'retry-failed')
    throw usageError('--tick needs --retry-failed.')
  const sameError = args.options['same-error'] === true
  if (sameError && (action !== 'retry-failed' || tick !== undefined))
    throw usageError('--same-error needs --retry-failed, without --tick.')
  const isRequest = action === 'run-now' || action === 'retry-failed'
  if (ifTick !== undefined && (!isRequest || sameError || tick !== undefined))
    throw usageError('--if-tick needs --run-now or --retry-failed, without --tick or --same-error.')
  const ifError = stringOption(args, 'if-error')
  if (ifError !== undefined && !(sameError && /^[\da-f]{8}$/.test(ifError)))
    throw usageError('--if-error needs --same-error, and the ID that holdfast status prints.')
  if (other !== undefined) throw usageError(`--${action} and --${other} cannot be combined.`)
  if (args.options['since'] !== undefined && action !== 'retry-family')
    throw usageError('--since needs --retry-family.')
  if (args.options['if-deferred-at'] !== undefined && action !== 'resume-family')
    throw usageError('--if-deferred-at needs --resume-family.')
  if (action === undefined) return undefined
  if (prefix !== '' && !sameError) throw usageError(`--${action} takes one name and no prefix.`)
  return { action, name: stringOption(args, action) as string, tick, ifTick, sameError, ifError }
}

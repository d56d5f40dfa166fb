/** The controls of a family, by their flags in `holdfast jobs`. The CLI and the UI share the words. */
export const FAMILY_ACTIONS = {
  'defer-family': {
    label: 'Defer family',
    question: 'Defer this family?',
    effect:
      'None of its jobs starts until the family is resumed. Runs in progress continue. The ticks wait, and still become overdue. A tick that passes its startDeadlineMs is skipped, and no rerun includes it.',
  },
  'resume-family': {
    label: 'Resume family',
    question: 'Resume this family?',
    effect: 'Each job runs its requests, its retries and then its latest tick, if that is due.',
  },
  'retry-family': {
    label: 'Rerun failed ticks',
    question: 'Rerun the failed ticks?',
    effect:
      'Each job whose latest run has failed in that time runs the tick again, whatever its error, unless the job is paused, off or running.',
  },
} as const

export type FamilyAction = keyof typeof FAMILY_ACTIONS

/** The reply to one request of a family's rerun. It counts only that request's jobs. */
export interface FamilyRerun {
  readonly jobs: number
  readonly requested: number
  readonly skipped: number
  /** How many of the `total` remaining names this request has checked. */
  readonly checked: number
  readonly total: number
  /** Set if the next request must continue after this name. */
  readonly after: string | undefined
  readonly isDeferred: boolean
}

type Status = 'changed' | 'unchanged' | 'unknown'

export const UNKNOWN_FAMILY = 'No family with this name has recorded a job. Nothing was changed.'

/** A resumption is stored even for an unknown family, which is what data loss looks like. */
export const LOST_DEFERRAL =
  'Check the name. If the engine has just lost its data instead, any deferral of this family has ended.'

/** No process reports its version, so every deferral carries this warning. */
export const OLDER_WORKERS =
  'A process with Holdfast 0.6.0 ignores the deferral, and runs every row. Stop or upgrade any such process.'

export function describeDeferral(status: Status): string {
  if (status === 'unknown') return UNKNOWN_FAMILY
  const state = status === 'changed' ? 'is now' : 'was already'
  return `The family ${state} deferred. When the cause is fixed, rerun its failed ticks first, and then resume it.`
}

export function describeResumption(status: Status): string {
  if (status === 'unknown') return `No family with this name has recorded a job. ${LOST_DEFERRAL}`
  return status === 'changed'
    ? 'The family is resumed. The work that has waited begins within about 10 s.'
    : 'The family was not deferred.'
}

/** For an operator who is about to resume, while `failed` jobs have no rerun requested. */
export function describeRetryFirst(failed: number): string {
  const jobs = failed === 1 ? '1 job has' : `${failed} jobs have`
  return `${jobs} failed, with no rerun requested. The order is: defer, rerun, resume. Once a job has run a later tick, a rerun of the family no longer includes its failed one.`
}

export function describeRetry(
  { jobs, requested, skipped }: Readonly<Record<'jobs' | 'requested' | 'skipped', number>>,
  isDeferred: boolean,
): string {
  if (jobs === 0) return UNKNOWN_FAMILY
  if (requested + skipped === 0) return 'No job has failed in that time. Nothing was changed.'
  const done = `Requested a rerun of ${requested} of ${jobs} job${jobs === 1 ? '' : 's'}.`
  const sentences = [requested > 0 ? done : 'No rerun was requested. Nothing was changed.']
  if (isDeferred && requested > 0) sentences.push('The runs start when the family is resumed.')
  if (skipped > 0) {
    const ticks = skipped === 1 ? '1 failed tick was' : `${skipped} failed ticks were`
    sentences.push(
      `${ticks} left out, because a later tick has run, or the job is paused, off or running.`,
    )
  }
  return sentences.join(' ')
}

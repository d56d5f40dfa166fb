/** The controls of a job, by their flags in `holdfast jobs`. The CLI and the UI share the words. */
export const JOB_ACTIONS = {
  'run-now': {
    label: 'Run now',
    question: 'Run this job now?',
    effect: 'One process runs it once, after any run in progress. Its schedule does not move.',
  },
  'retry-failed': {
    label: 'Rerun failed tick',
    question: 'Rerun the failed tick?',
    effect: 'One process runs the tick of the last finished run again, if that run failed.',
  },
  pause: {
    label: 'Pause job',
    question: 'Pause this job?',
    effect: 'All processes skip its ticks until it is resumed. A run in progress continues.',
  },
  resume: {
    label: 'Resume job',
    question: 'Resume this job?',
    effect: 'It runs again from its next tick. Ticks that were skipped stay skipped.',
  },
} as const

export type JobAction = keyof typeof JOB_ACTIONS

export interface JobActionReply {
  /** `pending`: the request is stored, but no process has started it. */
  readonly outcome: 'done' | 'pending' | 'refused'
  readonly message: string
  readonly warning: string | undefined
}

/** The only reasons for which work may be lost without notice, or a tick may run unwanted. */

export interface Excuse {
  /** What the application has observed. A skip reason that Holdfast has stored is never one. */
  readonly fact: string
  /** The page in `docs` that warns users of it. */
  readonly page: string
  readonly sentence: string
}

const JOBS = 'reference/jobs.md'
const TENANTS = 'reference/tenants.md'
const GUIDE = 'guides/tenant-schedules.md'

export const EXCUSES = {
  unlisted: {
    fact: 'no worker could list the row',
    page: JOBS,
    sentence: 'If several ticks are due when a process begins its claim, only the latest runs.',
  },
  notYetListed: {
    fact: 'the row had changed less than refreshMs ago, and awaited the next list',
    page: GUIDE,
    sentence: 'Every worker sees the change at its next `list`.',
  },
  deferred: {
    fact: 'the family was deferred until the next tick',
    page: 'guides/operating-tenants.md',
    sentence: 'Each job runs only the latest tick that has waited.',
  },
  busy: {
    fact: 'the row was running, or awaited a retry',
    page: TENANTS,
    sentence:
      'Nor is one logged for a tick that a later one replaces after downtime, a deferral, or the run and retries of an earlier tick.',
  },
  noSlot: {
    fact: 'no slot was free',
    page: GUIDE,
    sentence: "If a tick still has no slot when its row's next tick is due, it is skipped",
  },
  deadline: {
    fact: 'the tick could not start by its deadline',
    page: JOBS,
    sentence: '`startDeadlineMs` limits how late "afterwards" can be.',
  },
  retryDeadline: {
    fact: 'no retry could start by the deadline',
    page: JOBS,
    sentence: "The same deadline applies to that tick's retries.",
  },
  failed: {
    fact: 'every attempt failed',
    page: JOBS,
    sentence:
      'A tick counts as run even if it fails, or if its process is killed just after claiming it.',
  },
  givenUp: {
    fact: 'the job threw NonRetryableError',
    page: JOBS,
    sentence: 'If a job throws `NonRetryableError`, its tick gets no further automatic retry.',
  },
  left: {
    fact: 'the tenant left before its turn',
    page: TENANTS,
    sentence: 'Skips the ticks in between as `paused`, and drops its old retries and requests',
  },
  replaced: {
    fact: 'without catchUp, the workers from before the tick were gone before its turn',
    page: TENANTS,
    sentence: 'With `catchUp: false`, a worker runs no tick from before its start',
  },
  overlap: {
    fact: 'without catchUp, the tick came during a first attempt',
    page: 'reference/options.md',
    sentence: 'or while the previous run was still in progress, and `false` skips it.',
  },
  changedUnseen: {
    fact: 'the row changed before the tick, but a later worker was the first to store that',
    page: TENANTS,
    sentence:
      'a process that starts just after the tick is the first to store that, the tick may not run.',
  },
  changedAfter: {
    fact: 'the row changed between the tick and the next list',
    page: TENANTS,
    sentence: 'a change counts from the last call of `list` before it.',
  },
  editedTwice: {
    fact: 'the row was edited twice while it could not start',
    page: TENANTS,
    sentence:
      'If a row is edited twice while its job cannot start, the original timing applies until the second edit.',
  },
  oldTiming: {
    fact: 'a tick of the old timing ran, because only a later worker listed the edit',
    page: JOBS,
    sentence: 'With `catchUp`, a tick of the old schedule that was already missed still runs.',
  },
  stillOff: {
    fact: 'the job was off, and no list had shown the row since the tenant returned',
    page: TENANTS,
    sentence:
      'If a tenant returns while a query hides its row, its job stays off until a list shows that row.',
  },
  returned: {
    fact: 'the tenant returned before its job was off',
    page: TENANTS,
    sentence:
      'If a row returns before its job is off, the latest tick of its absence can still run.',
  },
} as const satisfies Record<string, Excuse>

export type ExcuseName = keyof typeof EXCUSES

/** The generator. A story is plain data, so that it can be printed and shrunk. */
import { randomFrom } from '../../support/random.ts'

export const SECOND = 1000
export const MINUTE = 60_000

/** All times of a story count from here. Every period divides a day, so it has a tick here. */
export const EPOCH: number = Date.UTC(2027, 0, 4)

/** The stories from this seed on have backoff, and their service fails some calls permanently. */
export const FIRST_BACKOFF_SEED = 100_001

/** The stories from this seed on also add jobs with `immediately`. */
export const FIRST_NEW_JOB_SEED = 200_001

/** A job of `schedule` with `immediately`, which has no tick during a story. */
export interface NewJob {
  readonly name: string
  readonly retries: number
}

type Action =
  /** Replaces every worker. Without `downMs`, the old and the new ones overlap. */
  | { kind: 'deploy'; downMs: number; kills: boolean }
  /** Every worker that starts from now on schedules this job. */
  | { kind: 'addJob'; job: NewJob }
  | { kind: 'send'; ids: number[] }
  | { kind: 'defer'; ms: number }
  /** The service that the jobs call fails, and then recovers gradually. */
  | { kind: 'outage'; ms: number; response: 'none' | 'rerun' | 'runbook' }
  /** A deployment's query hides tenants that still want their ticks. */
  | { kind: 'hide'; ids: number[]; ms: number; repair: 'data' | 'rollback' | 'deferred' }
  | { kind: 'breakList'; ms: number }
  | { kind: 'signUp'; ids: number[] }
  /** With `ms`, the tenants undo these two after that time. */
  | { kind: 'leave'; ids: number[]; ms?: number }
  | { kind: 'edit'; ids: number[]; everyMs: number; ms?: number }

export type Incident = Action & { readonly at: number }

export interface Story {
  readonly seed: number
  /** The timing of every row that is not edited. */
  readonly periodMs: number
  readonly rows: number
  readonly workMs: number
  readonly listMs: number
  readonly workers: number
  readonly options: {
    readonly concurrency: number
    readonly retries: number
    readonly retryDelayMs: number
    readonly maxRetryDelayMs?: number
    readonly startDeadlineMs?: number
    readonly catchUp?: false
  }
  readonly incidents: readonly Incident[]
}

export const range = (length: number): number[] => Array.from({ length }, (_, index) => index)

/** The typical length of an incident, and the time between calls of `status`. */
export function scaleOf({ periodMs }: Pick<Story, 'periodMs'>): number {
  return Math.max(periodMs, MINUTE)
}

export function generate(seed: number): Story {
  const random = randomFrom(seed * 7919)
  const int = (min: number, max: number): number => min + Math.floor(random() * (max - min + 1))
  const pick = <const T>(...values: T[]): T => values[int(0, values.length - 1)]!

  const periodMs = pick(10, 15, 60, 300, 300, 600, 600) * SECOND
  const [concurrency, rounds] = [int(1, 2), int(3, 5)]
  const rows = concurrency * rounds
  // One undisturbed worker can always run every tick.
  const workMs = Math.floor((periodMs * pick(0.02, 0.3, 0.8, 0.9)) / rounds)
  const options = {
    concurrency,
    retries: pick(0, 2, 2),
    retryDelayMs: pick(1, 20) * SECOND,
    ...(int(0, 3) === 0 && { startDeadlineMs: Math.max(20 * SECOND, pick(1, 0.75) * periodMs) }),
    ...(int(0, 4) === 0 && { catchUp: false as const }),
    ...(seed >= FIRST_BACKOFF_SEED && {
      retries: pick(2, 4),
      maxRetryDelayMs: pick(30, 120) * SECOND,
    }),
  }

  const scale = scaleOf({ periodMs })
  const span = (): number => pick(int(5 * SECOND, MINUTE), int(scale / 2, 1.5 * scale))
  const ids = (): number[] => [...new Set(range(3).map(() => int(0, rows - 1)))]
  const maybeUndone = (): { ms?: number } => pick({}, { ms: span() })
  const rollOut = (): Action => ({ kind: 'deploy', downMs: 0, kills: false })
  const deploy = (): Action => ({
    kind: 'deploy',
    downMs: pick(0, 0, span()),
    kills: int(0, 2) === 0,
  })
  const send = (): Action => ({ kind: 'send', ids: ids() })
  const defer = (): Action => ({ kind: 'defer', ms: span() })
  const outage = (): Action => ({
    kind: 'outage',
    ms: span(),
    response: pick('none', 'rerun', 'runbook', 'runbook'),
  })
  const hide = (): Action => ({
    kind: 'hide',
    ids: ids(),
    ms: span(),
    repair: pick('data', 'rollback', 'deferred'),
  })
  const breakList = (): Action => ({ kind: 'breakList', ms: span() })
  const signUp = (): Action => ({ kind: 'signUp', ids: ids() })
  const cancel = (): Action => ({ kind: 'leave', ids: ids() })
  const leave = (): Action => ({ kind: 'leave', ids: ids(), ms: span() })
  const edit = (): Action => ({
    kind: 'edit',
    ids: ids(),
    everyMs: pick(1.5, 2) * periodMs,
    ...maybeUndone(),
  })
  const routine = [rollOut, rollOut, signUp, cancel, leave, edit]
  const troubles = [deploy, deploy, send, send, outage, outage, defer, hide, breakList, leave, edit]
  const actions = int(0, 7) === 0 ? routine : troubles

  const incidents = range(int(2, 6)).map(() => {
    const offset = pick(int(-30 * SECOND, MINUTE), int(-scale / 2, 1.5 * scale))
    return { at: (periodMs < MINUTE ? 2 * MINUTE : scale) + offset, ...pick(...actions)() }
  })
  // Just before each incident, so that it can hit the first run.
  for (const [index, { at }] of seed >= FIRST_NEW_JOB_SEED ? [...incidents.entries()] : []) {
    const job = { name: `new-${index}`, retries: pick(0, 2) }
    const addedAt = at - int(0, 5 * SECOND)
    incidents.push({ at: addedAt, kind: 'addJob', job }, { at: addedAt, ...deploy() })
  }
  incidents.sort((a, b) => a.at - b.at)
  const [workers, listMs] = [pick(1, 1, 2), pick(5, 200)]
  return { seed, periodMs, rows, workMs, listMs, workers, options, incidents }
}

/** The last tick that is checked, which is at least a minute after every incident has ended. */
export function lastTickOf(story: Story): number {
  const scale = scaleOf(story)
  const ends = story.incidents.map(
    (each) => each.at + ('downMs' in each ? each.downMs : 'ms' in each ? each.ms : 0),
  )
  return Math.ceil((Math.max(2 * MINUTE, ...ends) + MINUTE) / scale) * scale
}

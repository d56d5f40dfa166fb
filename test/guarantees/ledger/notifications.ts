/** Decides whether the user has been notified of a loss. */
import { type Book, jobOf, type LoggedWarning, type Worker } from './book.ts'
import { EPOCH, MINUTE, type Story, scaleOf } from './story.ts'

/** How many `job-missed` warnings a worker logs for one cause in an hour. */
const MAX_PER_CAUSE = 10
const HOUR = 60 * MINUTE

const ISO_TIME = /\d{4}-\d\d-\d\dT[\d:.]+Z/

export interface Loss {
  readonly id: number
  /** How a warning words it. */
  readonly verb: 'was skipped' | 'was dropped' | 'was interrupted'
  /** When the work became due, and when it should have started. */
  readonly dueAt: number
  readonly turnAt: number
  /** The start of the row's next success with later work, by which the loss is certain. */
  readonly supersededAt: number
  readonly hasWaitedForSlot: boolean
}

/** The first of these that reports the loss: a warning's code, its limit, or `status`. */
export function channelOf(loss: Loss, story: Story, book: Book): string | undefined {
  const { id, verb, dueAt, turnAt, supersededAt } = loss
  const warnings = book.workers
    .flatMap((worker) => worker.warnings)
    .filter(({ at, seen }) => at <= supersededAt && seen.includes(verb))
  const own = warnings.find((warning) => warning.at >= dueAt && names(warning, id))
  if (own) return own.code
  // This one says that other rows may lose ticks too, which is not logged for an hour.
  const isForFamily = ({ code, at }: LoggedWarning): boolean =>
    code === 'job-slots' && at > dueAt - HOUR
  if (loss.hasWaitedForSlot && warnings.some(isForFamily)) return 'job-slots'
  if (book.workers.some((worker) => isAtLimit(worker, loss))) return 'job-missed at its limit'
  const until = Math.min(turnAt + scaleOf(story), supersededAt)
  const statuses = book.statuses.filter(({ at }) => turnAt <= at && at < until)
  return statuses.some((status) => status.names.includes(jobOf(id))) ? 'status' : undefined
}

export function names({ seen }: LoggedWarning, id: number): boolean {
  return seen.includes(`"${jobOf(id)}"`)
}

export function tickIn({ seen }: LoggedWarning): number | undefined {
  const [time] = ISO_TIME.exec(seen) ?? []
  return time === undefined ? undefined : Date.parse(time) - EPOCH
}

function isAtLimit({ warnings, to }: Worker, { dueAt, supersededAt }: Loss): boolean {
  // The warnings of one cause differ only in their numbers.
  const causes = warnings
    .filter(({ code, at }) => code === 'job-missed' && at > dueAt - HOUR && at <= supersededAt)
    .map(({ seen }) => seen.replace(/^.*? was (skipped|dropped)|\d/g, ''))
  const isExhausted = (cause: string): boolean =>
    causes.filter((each) => each === cause).length >= MAX_PER_CAUSE
  return to > dueAt && causes.some(isExhausted)
}

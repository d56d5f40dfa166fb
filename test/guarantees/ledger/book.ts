/** What the application has done and has been notified of. Nothing here is from a job's history. */
import type { NewJob } from './story.ts'

/** `to` is `Infinity` until it has ended. */
export interface Span {
  readonly from: number
  to: number
}

export const isWithin = ({ from, to }: Span, at: number): boolean => from <= at && at < to

export interface Run extends Span {
  readonly id: number
  readonly tick: number
  readonly attempt: number
  readonly manual: boolean
  readonly worker: Worker
  /** A run in progress has the outcome that it is going to have. */
  outcome: 'succeeded' | 'failed' | 'killed'
  /** Whether it has thrown `NonRetryableError`. */
  hasGivenUp?: true
  /** Whether `onError` has received its error. */
  isReported: boolean
}

/** A call of a job with `immediately`. It is `unfinished` until its function has ended. */
export interface FirstRun {
  readonly name: string
  readonly at: number
  readonly attempt: number
  outcome: 'succeeded' | 'failed' | 'unfinished'
}

/** A call of `list` that has succeeded. */
export interface List {
  /** When the call began. */
  readonly at: number
  /** The timing of each row, by its id. */
  readonly everyMs: ReadonlyMap<number, number>
}

/** A mistake in a query, which hides these rows from a worker. */
export interface Filter {
  readonly ids: readonly number[]
  until: number
}

export interface LoggedWarning {
  readonly at: number
  readonly code: string
  /** Its first sentence, which says what has happened. */
  readonly seen: string
}

export interface Worker extends Span {
  readonly filters: readonly Filter[]
  readonly lists: List[]
  readonly warnings: LoggedWarning[]
}

export class Book {
  readonly workers: Worker[] = []
  readonly runs: Run[] = []
  /** When a worker first scheduled each job with `immediately`. */
  readonly newJobs: Map<NewJob, number> = new Map()
  readonly firstRuns: FirstRun[] = []
  /** The calls of `runJob` that were accepted. */
  readonly requests: { readonly id: number; readonly at: number }[] = []
  /** The calls of `retryFamily`. */
  readonly reruns: { readonly at: number; readonly since: number }[] = []
  /** The names in the problems of each call of `status`. */
  readonly statuses: { readonly at: number; readonly names: readonly string[] }[] = []
  readonly deferrals: Span[] = []
  readonly listOutages: Span[] = []
}

export const FAMILY = 'report'

export const jobOf = (id: number): string => `${FAMILY}:${id}`

export function isHidden({ filters }: Worker, id: number, at: number): boolean {
  return filters.some(({ ids, until }) => at < until && ids.includes(id))
}

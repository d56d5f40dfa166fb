/** Compares what the tenants wanted with the application's book. It reads no job's history. */
import type { Book, FirstRun, Run } from './book.ts'
import { EXCUSES, type ExcuseName } from './excuses.ts'
import { channelOf, type Loss, names, tickIn } from './notifications.ts'
import { RowFacts } from './row-facts.ts'
import {
  type Incident,
  lastTickOf,
  MINUTE,
  type NewJob,
  range,
  SECOND,
  type Story,
} from './story.ts'

/** `reported` is a loss that nothing excuses, but of which the user was notified. */
export const VERDICTS = ['succeeded', 'excused', 'reported', 'silent', 'wrong'] as const

interface Result {
  readonly verdict: (typeof VERDICTS)[number]
  readonly detail: string
}

export interface Entry extends Result {
  /** The row's id, or the name of a job with `immediately`. */
  readonly id: number | string
  /** The tick, or the time of the request or the warning. */
  readonly at: number
}

export const labelOf = ({ verdict, detail }: Result): string => `${verdict}: ${detail}`

export const isFailure = ({ verdict }: Result): boolean =>
  verdict === 'silent' || verdict === 'wrong'

export function judge(story: Story, book: Book): Entry[] {
  const rows = range(story.rows).flatMap((id) => {
    const row = new RowFacts(story, book, id)
    const results = [
      ...judgeTicks(story, book, row),
      ...judgeRequests(story, book, row),
      ...judgeWarnings(story, book, row),
    ]
    return results.map(([at, result]) => ({ id, at, ...result }))
  })
  const newJobs = [...book.newJobs].map(([job, at]) => ({
    id: job.name,
    at,
    ...judgeFirstRun(book, job, at),
  }))
  return [...rows, ...newJobs]
}

type Results = Generator<[at: number, result: Result]>

const wrong = (detail: string): Result => ({ verdict: 'wrong', detail })

const excused = (name: ExcuseName | undefined): Result | undefined =>
  name && { verdict: 'excused', detail: EXCUSES[name].fact }

const hasSucceeded = ({ outcome }: Run): boolean => outcome === 'succeeded'

const isRequested = ({ manual, attempt }: Run): boolean => manual && attempt === 1

function* judgeTicks(story: Story, book: Book, row: RowFacts): Results {
  const { tenant, runs } = row
  const lastTick = lastTickOf(story)
  const ticks = new Set(runs.map(({ tick }) => tick))
  for (let tick = tenant.tickAfter(0); tick <= lastTick; tick = tenant.tickAfter(tick)) {
    if (tenant.wants(tick)) ticks.add(tick)
  }
  for (const tick of ticks) {
    const attempts = runs.filter((run) => run.tick === tick)
    const successes = attempts.filter(hasSucceeded).length
    if (successes > 1) yield [tick, wrong('a tick succeeded twice')]
    else if (attempts.some((run) => row.retried(run)?.hasGivenUp)) {
      yield [tick, wrong('a tick that was given up was retried')]
    } else if (tick > lastTick) continue
    else if (attempts.some(isRequested)) {
      if (successes === 0) yield [tick, judgeFailed(story, book, row, attempts)]
    } else if (!tenant.wants(tick)) {
      yield [tick, excused(row.excuseUnwanted(attempts[0]!)) ?? wrong('an unwanted tick ran')]
    } else if (successes === 1) yield [tick, { verdict: 'succeeded', detail: 'a wanted tick' }]
    else if (attempts.length > 0) yield [tick, judgeFailed(story, book, row, attempts)]
    else {
      const loss = lossOf(row, 'was skipped', tick)
      yield [tick, excused(row.excuseSkipped(tick)) ?? lost('a tick', channelOf(loss, story, book))]
    }
  }
}

function judgeFailed(story: Story, book: Book, row: RowFacts, attempts: Run[]): Result {
  const excuse = excused(row.excuseFailed(attempts))
  if (excuse) return excuse
  const last = attempts.at(-1)!
  // `onError` says nothing about a retry or rerun that the user still expects.
  const isFinal = last.attempt > story.options.retries && (row.rerunAt(last.tick) ?? 0) <= last.from
  if (!isFinal)
    return lost('a retry', channelOf(lossOf(row, 'was dropped', last.from), story, book))
  const channel = last.isReported
    ? 'onError'
    : channelOf(lossOf(row, 'was interrupted', last.from), story, book)
  return lost('a rerun with fewer retries', channel)
}

function* judgeRequests(story: Story, book: Book, row: RowFacts): Results {
  for (const { id, at } of book.requests) {
    if (id !== row.tenant.id || row.runs.some((run) => isRequested(run) && run.from >= at)) continue
    const channel = channelOf(lossOf(row, 'was dropped', at), story, book)
    yield [at, excused(row.excuseDropped(at)) ?? lost('a request', channel)]
  }
}

function judgeFirstRun({ firstRuns }: Book, { name, retries }: NewJob, addedAt: number): Result {
  const runs = firstRuns.filter((run) => run.name === name)
  const [first] = runs
  if (first === undefined) return lost('a first run', undefined)
  const isRepeat = ({ attempt }: FirstRun, index: number): boolean =>
    attempt !== index + 1 || index > retries || runs[index - 1]?.outcome === 'succeeded'
  if (runs.some(isRepeat)) return wrong('a first run was repeated')
  if (first.at > addedAt + SECOND) return wrong('a first run did not start at once')
  if (runs.at(-1)?.outcome === 'succeeded') return { verdict: 'succeeded', detail: 'a first run' }
  return (
    excused(runs.length > retries ? 'failed' : undefined) ??
    lost('a retry of a first run', undefined)
  )
}

/** A false alarm teaches users to ignore the true ones. */
function* judgeWarnings(story: Story, book: Book, { tenant, runs }: RowFacts): Results {
  for (const warning of book.workers.flatMap(({ warnings }) => warnings)) {
    if (warning.code !== 'job-missed' || !names(warning, tenant.id)) continue
    const tick = tickIn(warning)
    if (isRoutine(story)) yield [warning.at, wrong('job-missed was logged without an incident')]
    else if (runs.some((run) => run.tick === tick && hasSucceeded(run))) {
      yield [warning.at, wrong('job-missed was logged for a tick that succeeded')]
    }
  }
}

/** Whether the story has only sign-ups, cancellations, edits and rolling deployments. */
function isRoutine({ incidents }: Story): boolean {
  // If a tenant leaves with a deployment and returns, Holdfast cannot tell it from a hidden row.
  const isNearDeployment = ({ at }: Incident): boolean =>
    incidents.some(
      (each) => each.kind === 'deploy' && each.at > at - 5 * SECOND && each.at < at + MINUTE,
    )
  return incidents.every((each) => {
    if (each.kind === 'deploy') return each.downMs === 0 && !each.kills
    if (each.kind === 'leave') return each.ms === undefined || !isNearDeployment(each)
    return each.kind === 'signUp' || each.kind === 'edit'
  })
}

function lossOf(row: RowFacts, verb: Loss['verb'], dueAt: number): Loss {
  const turn = row.turnOf(dueAt)
  const later = row.runs.find((run) => hasSucceeded(run) && run.tick > dueAt && !run.manual)
  return {
    id: row.tenant.id,
    verb,
    dueAt,
    turnAt: turn.at,
    supersededAt: later?.from ?? Infinity,
    hasWaitedForSlot: turn.obstacles.includes('noSlot'),
  }
}

function lost(work: string, channel: string | undefined): Result {
  return channel === undefined
    ? { verdict: 'silent', detail: work }
    : { verdict: 'reported', detail: `${work}, by ${channel}` }
}

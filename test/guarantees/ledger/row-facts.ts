import {
  type Book,
  isHidden,
  isWithin,
  type List,
  type Run,
  type Span,
  type Worker,
} from './book.ts'
import type { ExcuseName } from './excuses.ts'
import { SECOND, type Story } from './story.ts'
import { Tenant } from './tenant.ts'

const STEP_MS = SECOND / 2

/** Work may wait 6 s for a list, and 3 s for a poll of the controls. */
const START_WITHIN_MS = 10 * SECOND

const REFRESH_MS = 30 * SECOND

type Obstacle = 'unlisted' | 'notYetListed' | 'deferred' | 'busy' | 'noSlot' | 'replaced'

/** When work must have started, and what has held it back until then. */
interface Turn {
  readonly at: number
  readonly obstacles: readonly Obstacle[]
}

/** Finds the excuses that apply to the work of one row. */
export class RowFacts {
  readonly tenant: Tenant
  readonly runs: readonly Run[]
  readonly #story: Story
  readonly #book: Book

  constructor(story: Story, book: Book, id: number) {
    this.tenant = new Tenant(story, id)
    this.runs = book.runs.filter((run) => run.id === id)
    this.#story = story
    this.#book = book
  }

  /** For a wanted tick that has had no attempt. */
  excuseSkipped(tick: number): ExcuseName | undefined {
    const { options, incidents } = this.#story
    // An edit waits for this tick, so the next one of the old timing also supersedes it.
    const next = Math.min(this.tenant.tickAfter(tick), tick + this.tenant.everyMsAt(tick))
    const deadline = tick + (options.startDeadlineMs ?? Infinity)
    const limit = Math.min(next, deadline)
    const isFirstAttempt = (run: Run): boolean => run.attempt === 1 && isWithin(run, tick)
    if (options.catchUp === false && this.runs.some(isFirstAttempt)) return 'overlap'
    const startedBy = options.catchUp === false ? tick : Infinity
    const turn = this.turnOf(tick, limit, startedBy)
    if (this.tenant.isAway(tick, Math.min(turn.at, limit))) return 'left'
    if (this.#isChangeUnseen(tick)) return 'changedUnseen'
    if (this.#nextLists(tick).some((list) => this.#has(list, tick) === false)) return 'changedAfter'
    if (this.#isBetweenEdits(tick)) return 'editedTwice'
    if (this.#isStillOff(tick)) return 'stillOff'
    // Slots are busy in healthy times too, and excuse nothing then.
    if (turn.at <= limit || incidents.every(({ at }) => at > next)) return undefined
    // An operator's remedy must not cost a tick without notice.
    const obstacle = turn.obstacles.at(-1)
    if (obstacle === 'busy' && this.#isOutlastedByRequest(tick, limit)) return undefined
    if (deadline >= next) return obstacle
    const isDeferred = this.#book.deferrals.some((deferral) => isWithin(deferral, deadline))
    return isDeferred && this.turnOf(tick, next, startedBy).at <= next ? undefined : 'deadline'
  }

  /** For a wanted tick whose attempts have all failed. */
  excuseFailed(attempts: readonly Run[]): ExcuseName | undefined {
    const { retries, startDeadlineMs = Infinity } = this.#story.options
    const { tick, to, hasGivenUp } = attempts.at(-1)!
    const rerunAt = this.rerunAt(tick) ?? tick
    const count = attempts.filter(({ from }) => from >= rerunAt).length
    if (count > retries) return 'failed'
    if (hasGivenUp && count > 0) return 'givenUp'
    // A rerun ignores the deadline.
    const limit = count === 0 ? Infinity : tick + startDeadlineMs
    const turn = this.turnOf(Math.max(to, rerunAt), limit)
    if (this.tenant.isAway(tick, Math.min(turn.at, limit))) return 'left'
    return turn.at > limit ? 'retryDeadline' : undefined
  }

  /** For a request that has not started. */
  excuseDropped(requestedAt: number): ExcuseName | undefined {
    return this.tenant.isAway(requestedAt, this.turnOf(requestedAt).at) ? 'left' : undefined
  }

  /** For the first attempt at a tick that the tenant did not want. */
  excuseUnwanted({ tick, worker }: Run): ExcuseName | undefined {
    if (this.#nextLists(tick).some((list) => this.#has(list, tick))) return 'changedAfter'
    const absence = this.tenant.absences.find((gap) => isWithin(gap, tick))
    if (absence === undefined && this.#isBetweenEdits(tick)) return 'editedTwice'
    if (absence === undefined) return this.#isChangeUnseen(tick) ? 'oldTiming' : undefined
    if (this.#wasSwitchedOff(absence)) return undefined
    const lists = worker.lists.filter(({ at }) => isWithin(absence, at))
    const isBrief = lists.every(({ at }) => at - lists[0]!.at <= REFRESH_MS)
    const overlaps = ({ from, to }: Span): boolean => from < absence.to && absence.from < to
    return isBrief || this.#book.deferrals.some(overlaps) ? 'returned' : undefined
  }

  /** The last call of `retryFamily` at which this tick was the row's latest failure. */
  rerunAt(tick: number): number | undefined {
    return this.#book.reruns.findLast(({ at, since }) => {
      const latest = this.runs.findLast(({ from }) => from < at)
      return latest?.tick === tick && since <= latest.to && latest.to < at
    })?.at
  }

  /**
   * The end of the first `START_WITHIN_MS` without an obstacle. The search ends at `limit`, and
   * counts only the workers that started before `startedBy`.
   */
  turnOf(dueAt: number, limit: number = Infinity, startedBy: number = Infinity): Turn {
    const end = Math.min(limit, this.#book.statuses.at(-1)!.at)
    const obstacles: Obstacle[] = []
    let freeSince = dueAt
    for (let at = dueAt; at <= Math.min(freeSince + START_WITHIN_MS, end); at += STEP_MS) {
      const obstacle = this.#obstacleAt(at, startedBy)
      if (obstacle === undefined) continue
      freeSince = at
      obstacles.push(obstacle)
    }
    return { at: freeSince + START_WITHIN_MS, obstacles }
  }

  /** The attempt that this one retries, unless a rerun may have asked for it. */
  retried(run: Run): Run | undefined {
    const previous = this.runs.findLast(({ tick, from }) => tick === run.tick && from < run.from)
    if (previous === undefined || !run.manual) return previous
    const isRerun = this.#book.reruns.some(({ at }) => previous.from < at && at <= run.from)
    return isRerun ? undefined : previous
  }

  /** Whether `runJob` asked for this run, or for the one that it repeats. */
  isExtra({ tick }: Run): boolean {
    return this.runs.some((run) => run.tick === tick && run.manual && run.attempt === 1)
  }

  /** Ticks wait for the retry of a tick. They wait for an extra run only until its function has stopped. */
  #busyUntil(last: Run): number {
    const own = this.runs.findLast((run) => run.from <= last.from && !this.isExtra(run))
    const holders = [own, last.outcome === 'killed' ? last : undefined]
    return Math.max(last.to, ...holders.map((run) => (run ? run.to + this.#waitAfter(run) : 0)))
  }

  /** The longest time for which a run may hold its row back after it has ended. */
  #waitAfter(run: Run): number {
    const { retries, retryDelayMs, maxRetryDelayMs } = this.#story.options
    if (run.outcome === 'succeeded' || run.hasGivenUp || retries === 0) return 0
    if (maxRetryDelayMs === undefined) return retryDelayMs
    const previous = this.retried(run)
    if (previous === undefined || (!run.manual && run.attempt > retries)) return retryDelayMs
    const periodMs = Math.max(this.tenant.everyMsAt(run.tick), this.tenant.everyMsAt(run.from))
    const doubledMs = 2 * this.#waitAfter(previous)
    return Math.max(retryDelayMs, Math.min(doubledMs, maxRetryDelayMs, periodMs))
  }

  /** Why no scheduler could have started the row at this time. */
  #obstacleAt(at: number, startedBy: number): Obstacle | undefined {
    const { concurrency } = this.#story.options
    const { workers, runs, listOutages, deferrals } = this.#book
    const { tenant } = this
    const able = workers.filter((each) => isWithin(each, at) && !isHidden(each, tenant.id, at))
    if (able.length === 0 || tenant.isAway(at)) return 'unlisted'
    if (listOutages.some((outage) => isWithin(outage, at))) return 'unlisted'
    const responsible = able.filter(({ from }) => from < startedBy)
    if (responsible.length === 0) return 'replaced'
    if (deferrals.some((deferral) => isWithin(deferral, at))) return 'deferred'
    const repairs = responsible.flatMap(({ filters }) =>
      filters.filter(({ ids, until }) => until <= at && ids.includes(tenant.id)),
    )
    const changedAt = Math.max(tenant.changedAt(at), ...repairs.map(({ until }) => until))
    const hasListed = ({ lists }: Worker): boolean =>
      lists.some((list) => changedAt <= list.at && list.at <= at)
    if (at < changedAt + REFRESH_MS && !responsible.some(hasListed)) return 'notYetListed'
    const last = this.runs.findLast(({ from }) => from <= at)
    if (last && at < this.#busyUntil(last) + STEP_MS) return 'busy'
    const goesFirst = (request: Book['requests'][number]): boolean =>
      request.id === tenant.id && request.at <= at && at < request.at + START_WITHIN_MS
    if (this.#book.requests.some(goesFirst) && last?.outcome === 'failed') return 'busy'
    const isFull = (worker: Worker): boolean =>
      runs.filter((run) => run.worker === worker && isWithin(run, at)).length >= concurrency
    return responsible.every(isFull) ? 'noSlot' : undefined
  }

  /** Whether the retries of a run that `runJob` or `retryFamily` requested are all that held a tick back. */
  #isOutlastedByRequest(tick: number, limit: number): boolean {
    if (this.runs.some((run) => !run.manual && run.tick < tick && run.from > tick)) return false
    const [previous, last] = this.runs.filter(({ from }) => from <= limit).slice(-2)
    if (!last?.manual || !previous?.manual || previous.tick !== last.tick) return false
    return !this.#book.reruns.some((rerun) => previous.from < rerun.at && rerun.at <= last.from)
  }

  /** Whether a worker that knew the row has listed its absence for `refreshMs`, outside a deferral. */
  #wasSwitchedOff(absence: Span): boolean {
    const mayBeOff = ({ at }: List): boolean =>
      !this.#book.deferrals.some(({ from, to }) => from <= at + SECOND && at <= to + REFRESH_MS)
    return this.#book.workers.some(({ lists }) => {
      const [first, ...later] = lists.filter(({ at }) => isWithin(absence, at))
      if (!first || !lists[lists.indexOf(first) - 1]?.everyMs.has(this.tenant.id)) return false
      return later.some((list) => list.at > first.at + REFRESH_MS && mayBeOff(list))
    })
  }

  /** Whether the job was switched off, and the lists from its tenant's return until after the tick lacked it. */
  #isStillOff(tick: number): boolean {
    const absence = this.tenant.absences.findLast(({ to }) => to <= tick)
    if (absence === undefined || !this.#wasSwitchedOff(absence)) return false
    const lists = this.#book.workers.flatMap((worker) => worker.lists)
    const shownAt = lists
      .filter(({ at, everyMs }) => at >= absence.to && everyMs.has(this.tenant.id))
      .map(({ at }) => at)
    return lists.some(({ at }) => tick <= at && at < Math.min(...shownAt))
  }

  /** Whether the row could not start at any time between an edit before the tick and one after it. */
  #isBetweenEdits(tick: number): boolean {
    const edits = this.tenant.edits.flatMap(({ from, to }) => [from, to])
    const first = Math.max(...edits.filter((at) => at <= tick))
    const second = Math.min(...edits.filter((at) => at > tick))
    if (!Number.isFinite(second - first)) return false
    const turn = this.turnOf(first, second)
    return turn.at > second && turn.obstacles.some((obstacle) => obstacle !== 'notYetListed')
  }

  /** Whether a worker from after the tick was the first that could store the row's latest change. */
  #isChangeUnseen(tick: number): boolean {
    const changedAt = this.tenant.changedAt(tick)
    if (changedAt === -Infinity) return false
    // Storing a change needs the job's mutex.
    const freeAt = this.runs.find((run) => isWithin(run, changedAt))?.to ?? changedAt
    const shows = ({ at, everyMs }: List): boolean => at >= changedAt && everyMs.has(this.tenant.id)
    const storedAt = ({ lists, to }: Worker): number =>
      to > freeAt ? (lists.find(shows)?.at ?? Infinity) : Infinity
    const [first] = this.#book.workers
      .filter((worker) => storedAt(worker) < Infinity)
      .sort((a, b) => storedAt(a) - storedAt(b))
    return !first?.lists.some(({ at }) => at < tick)
  }

  /** The first list after the tick of each worker that was up before it. */
  #nextLists(tick: number): List[] {
    return this.#book.workers.flatMap(({ from, lists }) =>
      from < tick ? (lists.find(({ at }) => at >= tick) ?? []) : [],
    )
  }

  /** Whether the row has this tick in a list, or `undefined` if the list lacks the row. */
  #has({ everyMs }: List, tick: number): boolean | undefined {
    const period = everyMs.get(this.tenant.id)
    return period === undefined ? undefined : tick % period === 0
  }
}

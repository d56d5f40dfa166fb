import type { JobReport, JobRun } from '../../index.ts'
import type {
  ActivityPoint,
  EventType,
  Holder,
  LockSummary,
  TimelineEvent,
} from '../protocol/views.ts'
import { type Lock, mayLackLeases, type Snapshot, safeMessage } from './snapshot.ts'

const MAX_EVENTS = 2000
const MAX_POINTS = 600
const ROUTINE: readonly EventType[] = ['acquired', 'released', 'queued', 'drained']
const OF_ENGINE: readonly EventType[] = ['unreachable', 'reconnected', 'recovering', 'recovered']

const STAND_IN = {
  title: 'Run continues',
  detail: 'It has outlived its lease, and has a stand-in.',
}

type Change = Omit<TimelineEvent, 'id' | 'at'>

/** A bounded history of the differences between samples. What a sample could not see is no change. */
export class Timeline {
  // Kept apart, so that busy locks cannot push a deadlock out of the history.
  readonly #routine: TimelineEvent[] = []
  readonly #notable: TimelineEvent[] = []
  readonly activity: ActivityPoint[] = []
  #latest: Snapshot | undefined
  #isInGap = false
  /** By job: the start of the latest run that is known to have ended. */
  #lastEnded = new Map<string, number>()
  /** By lock: how it looked in the last sample that showed its deadlock or long wait. */
  readonly #troubled = new Map<string, LockSummary>()
  #nextId = 0

  /** Newest first. */
  events(onlyNotable = false): TimelineEvent[] {
    return [...this.#notable, ...(onlyNotable ? [] : this.#routine)].sort((a, b) => b.id - a.id)
  }

  /** The events of one lock, and the outages and recovery pauses that concern every lock. */
  eventsOf(name: string): TimelineEvent[] {
    return this.events().filter(({ lock, type }) =>
      lock === undefined ? OF_ENGINE.includes(type) : lock === name,
    )
  }

  add(change: Change): void {
    const events = ROUTINE.includes(change.type) ? this.#routine : this.#notable
    if (events.push({ id: this.#nextId++, at: Date.now(), ...change }) > MAX_EVENTS) events.shift()
  }

  /** Starts a gap. Grants, releases and runs during it are not reported, because their time is unknown. */
  interrupt(change: Change): void {
    this.add(change)
    this.#isInGap = true
  }

  /** Replaces the cause of the current outage, whose first error may only be a closed connection. */
  explainOutage(detail: string): void {
    const index = this.#notable.findLastIndex(({ type, lock }) => type === 'unreachable' && !lock)
    const event = this.#notable[index]
    if (event !== undefined) this.#notable[index] = { ...event, detail }
  }

  observe(snapshot: Snapshot): void {
    const latest = this.#latest
    const previous = this.#isInGap ? undefined : latest
    this.#latest = snapshot
    this.#isInGap = false
    if (previous !== undefined) {
      for (const name of new Set([...previous.locks.keys(), ...snapshot.locks.keys()])) {
        if ([previous, snapshot].some((each) => !isKnown(name, each) || mayLackLeases(each, name)))
          continue
        this.#compareLock(name, previous.locks.get(name), snapshot.locks.get(name))
      }
    }
    this.#compareJobs(previous, snapshot)
    // A problem that outlasts a gap is not a new one.
    this.#compareUnreadable(latest, snapshot)
    this.#compareProblems(latest, snapshot)
    const waiting = [...snapshot.locks.values()].reduce(
      (sum, lock) => sum + lock.summary.waiting,
      0,
    )
    const point = { at: Date.now(), locks: snapshot.locks.size, waiting, followsGap: !previous }
    if (this.activity.push(point) > MAX_POINTS) this.activity.shift()
  }

  #compareLock(lock: string, before: Lock | undefined, after: Lock | undefined): void {
    for (const holder of onlyIn(before, after)) this.add({ type: 'released', lock, holder })
    for (const holder of onlyIn(after, before)) {
      this.add({ type: 'acquired', lock, holder, ...(holder.standsInFor && STAND_IN) })
    }
    const hasQueue = Boolean(after?.summary.waiting)
    if (hasQueue !== Boolean(before?.summary.waiting))
      this.add({ type: hasQueue ? 'queued' : 'drained', lock })
  }

  #compareJobs(before: Snapshot | undefined, after: Snapshot): void {
    if (after.jobsError !== undefined) return
    const known = this.#lastEnded
    this.#lastEnded = new Map([...known].filter(([name]) => after.unreadable.has(name)))
    for (const job of after.jobs) {
      const { name, failed } = job
      const run = lastEnded(job, mayLackLeases(after, name))
      const knownAt = known.get(name) ?? Number.NEGATIVE_INFINITY
      this.#lastEnded.set(name, Math.max(knownAt, run?.startedAt ?? knownAt))
      if (before === undefined || !failed || run === undefined || run.startedAt <= knownAt) continue
      // The failure of a job that could never be read before may be old.
      if (!known.has(name) && (before.jobsError !== undefined || !isKnown(name, before))) continue
      this.add({ type: 'job-failed', lock: name, detail: safeMessage(run.error ?? run.outcome) })
    }
  }

  /** These use the types of an outage, because a page of 0.12.0 fails on a type that it lacks. */
  #compareUnreadable(before: Snapshot | undefined, after: Snapshot): void {
    for (const [lock, detail] of after.unreadable) {
      if (before?.unreadable.has(lock)) continue
      this.add({ type: 'unreachable', title: 'Not readable', lock, detail })
    }
    for (const lock of before?.unreadable.keys() ?? []) {
      if (isKnown(lock, after)) this.add({ type: 'reconnected', title: 'Readable again', lock })
    }
  }

  #compareProblems(before: Snapshot | undefined, after: Snapshot): void {
    if (isRecovering(before) !== isRecovering(after)) {
      this.add({ type: isRecovering(after) ? 'recovering' : 'recovered' })
    }
    // One unreadable lock hides its whole cycle.
    const isCycleHidden = [...this.#troubled].some(
      ([lock, { state }]) => state === 'deadlocked' && after.unreadable.has(lock),
    )
    for (const [lock, last] of this.#troubled) {
      const wasDeadlocked = last.state === 'deadlocked'
      const isHidden = after.unreadable.has(lock) || (wasDeadlocked && isCycleHidden)
      if (isHidden || mayLackLeases(after, lock) || persists(last, after.locks.get(lock))) continue
      this.#troubled.delete(lock)
      if (wasDeadlocked && isKnown(lock, after))
        this.add({ type: 'deadlock-ended', title: `${last.problem} ended`, lock })
    }
    for (const [lock, { summary }] of after.locks) {
      const { state, problem: title, oldestHolder: holder } = summary
      if (state !== 'deadlocked' && state !== 'long-wait') continue
      if (state !== this.#troubled.get(lock)?.state)
        this.add({ type: state === 'deadlocked' ? 'deadlock' : state, title, lock, holder })
      this.#troubled.set(lock, summary)
    }
  }
}

/** After a restart, waiters queue again behind the same holder, and their waits seem short. */
function persists(last: LockSummary, lock: Lock | undefined): boolean {
  if (lock === undefined) return false
  const { state, waiting, oldestHolder } = lock.summary
  const isStillBlocked = waiting > 0 && oldestHolder?.fence === last.oldestHolder?.fence
  return state === last.state || (last.state === 'long-wait' && isStillBlocked)
}

/** A lock outside the prefix is read only while it is related to one inside. */
function isKnown(name: string, { locks, unreadable, prefix }: Snapshot): boolean {
  return locks.has(name) || (name.startsWith(prefix) && !unreadable.has(name))
}

/** With `mayReclaim`, a run that has recorded no end may only seem interrupted. */
function lastEnded({ runs, failedTick }: JobReport, mayReclaim: boolean): JobRun | undefined {
  const run = runs.find(
    ({ outcome, tick }) => outcome !== 'running' && tick === (failedTick ?? tick),
  )
  return mayReclaim && run?.durationMs === undefined ? undefined : run
}

function isRecovering(snapshot: Snapshot | undefined): boolean {
  return snapshot?.problems.some(({ type }) => type === 'recovery') ?? false
}

function onlyIn(lock: Lock | undefined, other: Lock | undefined): Holder[] {
  const leases = (of: Lock | undefined) =>
    of?.holders.filter(({ type }) => type !== 'cooldown') ?? []
  const key = ({ fence, process }: Holder) => fence || process
  const known = new Set(leases(other).map(key))
  return leases(lock).filter((holder) => !known.has(key(holder)))
}

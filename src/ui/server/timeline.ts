import type { JobReport } from '../../index.ts'
import type { ActivityPoint, EventType, Holder, TimelineEvent } from '../protocol/views.ts'
import { type Lock, type Snapshot, safeMessage } from './snapshot.ts'

const MAX_EVENTS = 2000
const MAX_POINTS = 600
const ROUTINE: readonly EventType[] = ['acquired', 'released', 'queued', 'drained']

type Change = Omit<TimelineEvent, 'id' | 'at'>

/** A bounded history of the differences between samples. */
export class Timeline {
  // Kept apart, so that busy locks cannot push a deadlock out of the history.
  readonly #routine: TimelineEvent[] = []
  readonly #notable: TimelineEvent[] = []
  readonly activity: ActivityPoint[] = []
  #previous: Snapshot | undefined
  #nextId = 0

  /** Newest first. */
  events(onlyNotable = false): TimelineEvent[] {
    return [...this.#notable, ...(onlyNotable ? [] : this.#routine)].sort((a, b) => b.id - a.id)
  }

  add(change: Change): void {
    const events = ROUTINE.includes(change.type) ? this.#routine : this.#notable
    if (events.push({ id: this.#nextId++, at: Date.now(), ...change }) > MAX_EVENTS) events.shift()
  }

  /** Starts a gap. Changes during it are not reported, because their time is unknown. */
  interrupt(change: Change): void {
    this.add(change)
    this.#previous = undefined
  }

  observe(snapshot: Snapshot): void {
    const previous = this.#previous
    this.#previous = snapshot
    if (previous !== undefined) {
      for (const name of new Set([...previous.locks.keys(), ...snapshot.locks.keys()])) {
        this.#compareLock(name, previous.locks.get(name), snapshot.locks.get(name))
      }
      this.#compareJobs(previous.jobs, snapshot.jobs)
    }
    this.#compareProblems(previous, snapshot)
    const waiting = [...snapshot.locks.values()].reduce(
      (sum, lock) => sum + lock.summary.waiting,
      0,
    )
    const point = { at: Date.now(), locks: snapshot.locks.size, waiting, followsGap: !previous }
    if (this.activity.push(point) > MAX_POINTS) this.activity.shift()
  }

  #compareLock(lock: string, before: Lock | undefined, after: Lock | undefined): void {
    for (const holder of onlyIn(before, after)) this.add({ type: 'released', lock, holder })
    for (const holder of onlyIn(after, before)) this.add({ type: 'acquired', lock, holder })
    const hasQueue = Boolean(after?.summary.waiting)
    if (hasQueue !== Boolean(before?.summary.waiting))
      this.add({ type: hasQueue ? 'queued' : 'drained', lock })
  }

  #compareJobs(before: readonly JobReport[], after: readonly JobReport[]): void {
    const lastEnded = ({ runs, failedTick }: JobReport) =>
      runs.find(({ outcome, tick }) => outcome !== 'running' && tick === (failedTick ?? tick))
    const known = new Map(before.map((job) => [job.name, lastEnded(job)?.startedAt]))
    for (const job of after.filter(({ failed }) => failed)) {
      const run = lastEnded(job)
      if (run?.startedAt === known.get(job.name)) continue
      this.add({
        type: 'job-failed',
        lock: job.name,
        detail: safeMessage(run?.error ?? run?.outcome),
      })
    }
  }

  #compareProblems(before: Snapshot | undefined, after: Snapshot): void {
    if (isRecovering(before) !== isRecovering(after)) {
      this.add({ type: isRecovering(after) ? 'recovering' : 'recovered' })
    }
    for (const [lock, { summary }] of before?.locks ?? []) {
      if (summary.state === 'deadlocked' && after.locks.get(lock)?.summary.state !== 'deadlocked') {
        this.add({ type: 'deadlock-ended', title: `${summary.problem} ended`, lock })
      }
    }
    for (const [lock, { summary }] of after.locks) {
      const { state, problem: title, oldestHolder: holder } = summary
      if (state === before?.locks.get(lock)?.summary.state) continue
      if (state === 'deadlocked') this.add({ type: 'deadlock', title, lock, holder })
      if (state === 'long-wait') this.add({ type: 'long-wait', title, lock, holder })
    }
  }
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

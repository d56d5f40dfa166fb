import type { Clock, Timer } from '../contract/clock.ts'
import type { Deadlock, HeldLease } from '../contract/deadlock.ts'
import type { QueueEntry } from '../contract/engine.ts'
import { DeadlockError } from '../contract/errors.ts'
import type { Warn } from '../warnings/log.ts'
import { deadlockFinding } from './finding.ts'
import { LockReader, type LockSource } from './lock-reader.ts'
import { type Cycle, chooseVictim, entryKey, toDeadlock } from './wait-graph.ts'

/** How long a call waits before it is checked, unless its timeout is near. */
const CHECK_AFTER_MS = 1000
const MAX_INTERVAL_MS = 60_000

/** A lock whose holders are all younger than this is making progress. */
const STALL_MS = 500

/** The pause after a check grows with its cost, which bounds the load on the engine. */
const MIN_PAUSE_MS = 100
const PAUSE_PER_READ_MS = 2
const PAUSE_PER_ENTRY_MS = 0.1

/** Leaves most of a connection pool to renewals. */
const CONCURRENT_READS = 4

/** A waiting call whose task holds other leases. */
export interface NestedWait {
  readonly holds: readonly HeldLease[]
  readonly rejects: boolean
  readonly deadline: number
  /**
   * Returns the entry that represents the call on the engine, if any. A call without one creates it
   * if its lock has not changed hands for `stallMs`.
   */
  publish(stallMs: number): QueueEntry | undefined
  reject(error: DeadlockError): void
}

interface Watch {
  readonly wait: NestedWait
  readonly since: number
  dueAt: number
  entry?: QueueEntry | undefined
  deadlock?: Deadlock | undefined
  isReported?: boolean
}

interface MonitorHost extends LockSource {
  readonly clock: Clock
  readonly warn: Warn
  readonly traces: { deadlock(deadlock: Deadlock): void }
  readonly reentry: { runOutside(work: () => void): void }
}

/** Checks the nested waits of one Holdfast for deadlocks, together and from one timer. */
export class DeadlockMonitor {
  readonly #host: MonitorHost
  readonly #watches = new Map<object, Watch>()
  #timer: Timer | undefined
  #timerAt = Number.POSITIVE_INFINITY
  /** `Infinity` while a check runs. */
  #pausedUntil = Number.NEGATIVE_INFINITY

  constructor(host: MonitorHost) {
    this.#host = host
  }

  watch(call: object, wait: NestedWait, now: number): void {
    const dueAt = nextCheck(wait, now, CHECK_AFTER_MS)
    this.#watches.set(call, { wait, since: now, dueAt })
    this.#arm(dueAt)
  }

  unwatch(call: object): void {
    this.#watches.delete(call)
  }

  /** The deadlock that the call was part of at its last check. */
  deadlockOf(call: object): Deadlock | undefined {
    return this.#watches.get(call)?.deadlock
  }

  close(): void {
    this.#watches.clear()
    this.#timer?.cancel()
  }

  #arm(dueAt: number): void {
    const time = Math.max(dueAt, this.#pausedUntil)
    if (time >= this.#timerAt) return
    const { clock, reentry } = this.#host
    this.#timer?.cancel()
    this.#timerAt = time
    const run = (): void => reentry.runOutside(() => void this.#run())
    this.#timer = clock.setTimer(run, time - clock.now())
  }

  async #run(): Promise<void> {
    const { clock } = this.#host
    const reader = new LockReader(this.#host, CONCURRENT_READS)
    this.#timerAt = Number.POSITIVE_INFINITY
    this.#pausedUntil = Number.POSITIVE_INFINITY
    // The waiters' own polls report an outage, and the check is repeated.
    await this.#check(reader, clock.now()).catch(() => undefined)
    const { reads, entries } = reader.cost
    this.#pausedUntil =
      clock.now() + MIN_PAUSE_MS + reads * PAUSE_PER_READ_MS + entries * PAUSE_PER_ENTRY_MS
    let next = Number.POSITIVE_INFINITY
    for (const { dueAt } of this.#watches.values()) next = Math.min(next, dueAt)
    this.#arm(next)
  }

  async #check(reader: LockReader, now: number): Promise<void> {
    const due = [...this.#watches.values()].filter(({ dueAt }) => dueAt <= now)
    for (const watch of due) {
      watch.dueAt = nextCheck(watch.wait, now, CHECK_AFTER_MS)
      watch.entry = watch.wait.publish(stallMs(watch, now))
    }
    const stalled = await findStalled(reader, due, now)
    const held = stalled.flatMap(({ wait }) => wait.holds.map(({ name }) => name))
    const cycles = await reader.confirmedCycles(await reader.readConnected(held))
    for (const watch of due) watch.deadlock = undefined
    for (const watch of stalled) {
      // Only a new wait can close a cycle, and its own check reports that. An old wait backs off,
      // unless it has to find out that it is the victim.
      if (watch.wait.rejects) continue
      watch.dueAt = nextCheck(watch.wait, now, Math.min(now - watch.since, MAX_INTERVAL_MS))
    }
    this.#resolve(cycles, now)
  }

  #resolve(cycles: readonly Cycle[], now: number): void {
    const { fifo } = this.#host.engine.guarantees
    const local = new Map<string, Watch>()
    for (const watch of this.#watches.values()) {
      if (watch.entry) local.set(entryKey(watch.entry.name, watch.entry.identity, fifo), watch)
    }
    for (const cycle of cycles) {
      const deadlock = toDeadlock(cycle)
      const victim = chooseVictim(cycle, fifo)
      let isNew = false
      for (const { lock, waiter } of cycle) {
        const watch = local.get(entryKey(lock.name, waiter.identity, fifo))
        if (watch === undefined) continue
        watch.deadlock = deadlock
        // An early check only serves the timeout error.
        if (now < watch.since + CHECK_AFTER_MS) continue
        if (waiter === victim) watch.wait.reject(new DeadlockError(lock.name, deadlock))
        // Overlapping cycles may need another victim.
        else if (watch.wait.rejects) watch.dueAt = now
        if (victim !== undefined) continue
        isNew ||= !watch.isReported
        watch.isReported = true
      }
      if (!isNew) continue
      this.#host.warn({ ...deadlockFinding(deadlock), subject: deadlock.locks.join() })
      this.#host.traces.deadlock(deadlock)
    }
  }
}

/** Checks come closer together before a timeout, so that its error is up to date. */
function nextCheck({ deadline }: NestedWait, now: number, intervalMs: number): number {
  return now + Math.max(MIN_PAUSE_MS, Math.min(intervalMs, (deadline - now) / 2))
}

function stallMs({ since }: Watch, now: number): number {
  return Math.min(STALL_MS, (now - since) / 2)
}

/** Rules out a busy lock with one small read, however many calls wait for it. */
async function findStalled(
  reader: LockReader,
  due: readonly Watch[],
  now: number,
): Promise<Watch[]> {
  const wanted = await reader.read(
    due.flatMap(({ entry }) => entry?.name ?? []),
    { maxWaiters: 1 },
  )
  const oldestMs = new Map<string | undefined, number>()
  for (const { name, holders, waiters } of wanted) {
    const ageMs = holders.reduce((max, { heldMs }) => Math.max(max, heldMs), 0)
    // A custom engine that tracks no times reports an age of 0.
    const isUnknown = ageMs === 0 && waiters[0]?.waitedMs === undefined
    oldestMs.set(name, isUnknown ? STALL_MS : ageMs)
  }
  return due.filter((watch) => (oldestMs.get(watch.entry?.name) ?? -1) >= stallMs(watch, now))
}

import type { AcquireRequest } from '../acquire/request.ts'
import { sleep } from '../contract/clock.ts'
import { type HeldLease, withWaitInfo } from '../contract/deadlock.ts'
import type { QueueEntry } from '../contract/engine.ts'
import { type Notice, noticeLocks, type Suspect } from '../contract/notice.ts'
import type { KeepAlive } from '../lease/keep-alive.ts'
import type { RenewalParticipant } from '../lease/renewal-scheduler.ts'
import { DEFAULT_LEASE } from '../options/options.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { onAbort } from '../util/abort.ts'
import { sharedState } from '../util/copies.ts'

/** The time between notices, and the wait after which a call is counted in one. */
const INTERVAL_MS = 1000
const SETTINGS = { ...DEFAULT_LEASE, ttlMs: 3 * INTERVAL_MS }

/** Unrelated tasks of a busy process hold and wait all the time, but not for this long. */
const SUSPECT_AFTER_MS = 3000

/** These bound the size of a notice. The oldest calls and their latest leases are kept. */
const MAX_ITEMS = 100
const MAX_HOLDS = 8

interface Wait {
  readonly entry: Pick<QueueEntry, 'name'>
  readonly startedAt: number
}

type Call = RenewalParticipant & Wait & { readonly request: AcquireRequest }

export function noticePublisher(runtime: Runtime): NoticePublisher {
  return sharedState(runtime, 'notices', () => new NoticePublisher(runtime))
}

/**
 * Shows other processes the stalled calls that the queues do not. A notice is a short lease on a
 * reserved lock, so it cannot affect the locks that it describes, even if its process dies.
 */
class NoticePublisher {
  readonly #runtime: Runtime
  readonly #followers = new Set<Wait>()
  #source: string | undefined
  /** Set even if its claim failed, because it may have been stored. */
  #current: QueueEntry | undefined
  #phase: 'idle' | 'needed' | 'stopping' = 'idle'

  constructor(runtime: Runtime) {
    this.#runtime = runtime
  }

  /** Counts a call that waits for another call's outcome, until the returned function is called. */
  follow(name: string): () => void {
    const follower = { entry: { name }, startedAt: this.#runtime.clock.now() }
    this.#followers.add(follower)
    this.start()
    return () => void this.#followers.delete(follower)
  }

  /** Called when a call has to wait. The publisher stops once none does. */
  start(): void {
    const isIdle = this.#phase === 'idle'
    this.#phase = 'needed'
    if (!isIdle) return
    const { background, closing, reentry } = this.#runtime
    reentry.runOutside(() => {
      const running = this.#run()
      // Only `close` waits for a notice.
      void running.then(onAbort(closing, () => background.add('', running)))
    })
  }

  /** Never rejects: the calls themselves report an outage, and a notice that is left expires. */
  async #run(): Promise<void> {
    const runtime = this.#runtime
    while (this.#phase === 'needed' || this.#current !== undefined) {
      await sleep(runtime.clock, INTERVAL_MS, runtime.closing, false).catch(() => undefined)
      const previous = this.#current
      this.#current = undefined
      this.#phase = 'stopping'
      if (!runtime.closed) await this.#publish().catch(() => undefined)
      if (previous !== undefined) await this.#withdraw(previous).catch(() => undefined)
    }
    this.#phase = 'idle'
  }

  async #publish(): Promise<void> {
    const runtime = this.#runtime
    const { engine, host, pid } = runtime
    const { participants } = runtime.scheduler
    const waits = [...participants.filter(isCall), ...this.#followers]
    if (waits.length > 0) this.#phase = 'needed'
    const now = runtime.clock.now()
    const local = localWaits(waits, participants, now)
    const suspects = findSuspects(participants, now)
    if (local.length + suspects.length === 0) return
    this.#source ??= runtime.random.identity()
    const notice: Notice = { host, pid, source: this.#source, local, suspects }
    const { names, shape } = noticeLocks(engine)
    for (const name of names) {
      const entry = runtime.createEntry({ name, shape, permits: 1, settings: SETTINGS })
      this.#current = { ...entry, about: JSON.stringify(notice) }
      if ((await engine.acquire({ ...this.#current, wait: false })).state === 'held') return
    }
  }

  /** Async, because a custom engine may throw synchronously. */
  async #withdraw(entry: QueueEntry): Promise<void> {
    await this.#runtime.engine.release(entry)
  }
}

/** The candidates of a healthy election wait indefinitely. */
function isCall(participant: RenewalParticipant): participant is Call {
  return 'request' in participant && participant.entry.shape.kind !== 'election'
}

/** Per lock, the stalled calls in excess of the queue entries of this Holdfast. */
function localWaits(
  waits: readonly Wait[],
  participants: readonly RenewalParticipant[],
  now: number,
): Notice['local'] {
  const locks = new Map<string, [lock: string, count: number, waitedMs: number]>()
  for (const { entry, startedAt } of waits) {
    if (now - startedAt < INTERVAL_MS) continue
    const [name, count, waitedMs] = locks.get(entry.name) ?? [entry.name, 0, 0]
    locks.set(name, [name, count + 1, Math.max(waitedMs, Math.round(now - startedAt))])
  }
  for (const participant of participants) {
    const lock = locks.get(participant.entry.name)
    if (lock !== undefined && !participant.leased && !isCall(participant)) lock[1] -= 1
  }
  const local = [...locks.values()].filter(([, count]) => count > 0)
  return local.sort((a, b) => b[2] - a[2]).slice(0, MAX_ITEMS)
}

/**
 * A lease from `acquire` belongs to no known task, so any later call may be its task's. For each
 * other lock, the first such call is the suspect. `participants` are in chronological order.
 */
function findSuspects(participants: readonly RenewalParticipant[], now: number): Suspect[] {
  const acquired = participants.filter(isCall).flatMap(({ request }) => request.acquired ?? [])
  const ofPendingAll = new Set<RenewalParticipant>(acquired.map(({ keepAlive }) => keepAlive))
  const leases: HeldLease[] = []
  const assigned = new Map<string, number>()
  const suspects: Suspect[] = []
  for (const each of participants) {
    const { name, identity, permits, about, shape } = each.entry
    if (each.leased) {
      const isScoped = (each as KeepAlive).hasCallback || ofPendingAll.has(each)
      if (!isScoped && shape.kind !== 'election') leases.push({ name, identity })
    } else if (isCall(each) && now - each.startedAt >= SUSPECT_AFTER_MS) {
      const first = Math.max(assigned.get(name) ?? 0, leases.length - MAX_HOLDS)
      const holds = leases.slice(first).filter((lease) => lease.name !== name)
      assigned.set(name, leases.length)
      if (holds.length === 0 || suspects.length === MAX_ITEMS) continue
      suspects.push([name, identity, permits, withWaitInfo(about, holds, false)])
    }
  }
  return suspects
}

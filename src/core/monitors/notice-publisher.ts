import { sleep } from '../contract/clock.ts'
import type { QueueEntry } from '../contract/engine.ts'
import { type LocalWait, MAX_ITEMS, noticeLocks, serializeNotice } from '../contract/notice.ts'
import type { RenewalParticipant } from '../lease/renewal-scheduler.ts'
import { DEFAULT_LEASE } from '../options/options.ts'
import { onAbort } from '../util/abort.ts'
import { sharedState } from '../util/copies.ts'
import { findSuspects, isCall } from './deadlock-suspects.ts'
import type { MonitorHost } from './host.ts'

/** The time between notices, and the wait after which a call is counted in one. */
const INTERVAL_MS = 1000
const SETTINGS = { ...DEFAULT_LEASE, ttlMs: 3 * INTERVAL_MS }

interface Wait {
  readonly entry: Pick<QueueEntry, 'name'>
  readonly startedAt: number
}

export function noticePublisher(host: MonitorHost): NoticePublisher {
  return sharedState(host, 'notices', () => new NoticePublisher(host))
}

/**
 * Shows other processes the stalled calls that the queues do not. A notice is a short lease on a
 * reserved lock, so it cannot affect the locks that it describes, even if its process dies.
 */
class NoticePublisher {
  readonly #host: MonitorHost
  readonly #followers = new Set<Wait>()
  #source: string | undefined
  /** Set even if its claim failed, because it may have been stored. */
  #current: QueueEntry | undefined
  #phase: 'idle' | 'needed' | 'stopping' = 'idle'

  constructor(host: MonitorHost) {
    this.#host = host
  }

  /** Counts a call that waits for another call's outcome, until the returned function is called. */
  follow(name: string): () => void {
    const follower = { entry: { name }, startedAt: this.#host.clock.now() }
    this.#followers.add(follower)
    this.start()
    return () => void this.#followers.delete(follower)
  }

  /** Called when a call has to wait. The publisher stops once none does. */
  start(): void {
    const isIdle = this.#phase === 'idle'
    this.#phase = 'needed'
    if (!isIdle) return
    const { background, closing, reentry } = this.#host
    reentry.runOutside(() => {
      const running = this.#run()
      // Only `close` waits for a notice.
      void running.then(onAbort(closing, () => background.add('', running)))
    })
  }

  /** Never rejects: the calls themselves report an outage, and a notice that is left expires. */
  async #run(): Promise<void> {
    const { clock, closing } = this.#host
    while (this.#phase === 'needed' || this.#current !== undefined) {
      await sleep(clock, INTERVAL_MS, closing, false).catch(() => undefined)
      const previous = this.#current
      this.#current = undefined
      this.#phase = 'stopping'
      if (!closing.aborted) await this.#publish().catch(() => undefined)
      if (previous !== undefined) await this.#withdraw(previous).catch(() => undefined)
    }
    this.#phase = 'idle'
  }

  async #publish(): Promise<void> {
    const { clock, engine, host, pid, random, scheduler } = this.#host
    const { participants } = scheduler
    const waits = [...participants.filter(isCall), ...this.#followers]
    if (waits.length > 0) this.#phase = 'needed'
    const now = clock.now()
    const local = localWaits(waits, participants, now)
    const suspects = findSuspects(participants, now)
    if (local.length + suspects.length === 0) return
    this.#source ??= random.identity()
    const about = serializeNotice({ host, pid, source: this.#source, local, suspects })
    const { names, shape } = noticeLocks(engine)
    for (const name of names) {
      const entry = this.#host.createEntry({ name, shape, permits: 1, settings: SETTINGS })
      this.#current = { ...entry, about }
      if ((await engine.acquire({ ...this.#current, wait: false })).state === 'held') return
    }
  }

  /** Async, because a custom engine may throw synchronously. */
  async #withdraw(entry: QueueEntry): Promise<void> {
    await this.#host.engine.release(entry)
  }
}

/** Per lock, the stalled calls in excess of the queue entries of this Holdfast. */
function localWaits(
  waits: readonly Wait[],
  participants: readonly RenewalParticipant[],
  now: number,
): LocalWait[] {
  const locks = new Map<string, LocalWait>()
  for (const { entry, startedAt } of waits) {
    if (now - startedAt < INTERVAL_MS) continue
    const wait = locks.getOrInsert(entry.name, { lock: entry.name, count: 0, waitedMs: 0 })
    wait.count += 1
    wait.waitedMs = Math.max(wait.waitedMs, Math.round(now - startedAt))
  }
  for (const participant of participants) {
    const wait = locks.get(participant.entry.name)
    if (wait !== undefined && !participant.leased && !isCall(participant)) wait.count -= 1
  }
  const local = [...locks.values()].filter(({ count }) => count > 0)
  return local.sort((a, b) => b.waitedMs - a.waitedMs).slice(0, MAX_ITEMS)
}

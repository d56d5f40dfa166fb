import { sleep } from '../../core/contract/clock.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { warn } from '../../system/warnings.ts'
import { Batches } from './batches.ts'
import { type LogView, snapshotOf } from './log-view.ts'
import type { Compaction, LogEntry } from './store.ts'
import type { StoreClient } from './store-client.ts'

const MIN_ENTRIES = 8
const LONG_LOG_CHARACTERS = 32_768
/** Keeps a log with the largest records below a store's limit of 16 MB. */
const MAX_LOG_CHARACTERS = 2_500_000
const LARGE_WRITE_CHARACTERS = 2048
const LARGE_STATE_CHARACTERS = 8192
/** Longer than the interval at which waiters poll a queue that moves. */
const DELAY_MS = 150
const OVERDUE_US = 1_000_000
const MAX_HOLD_BACK_MS = 100
/** Counted for each lock, because one outage fails the compactions of many locks at once. */
const WARN_AFTER_FAILURES = 5
const MAX_FAILING_LOCKS = 1000
const PRUNE_INTERVAL_MS = 60_000
const PRUNE_PAUSE_MS = 10

/** Keeps the storage small: it replaces entries with snapshots, and prunes unused logs. */
export class Compactor {
  readonly #client: StoreClient
  readonly #batches: Batches<Compaction, true>
  readonly #closing = new AbortController()
  /** The view that each lock's latest unfinished compaction replaces. */
  readonly #running = new Map<string, LogView>()
  /** The only unfinished compaction that a later one has overtaken. Each occupies a connection. */
  #overtaken: LogView | undefined
  /** Consecutive failed compactions by lock name. Unset once the warning has been emitted. */
  #failures: Map<string, number> | undefined = new Map()
  #nextPruneAt = Number.NEGATIVE_INFINITY
  #rescue: Promise<void> | undefined

  constructor(client: StoreClient) {
    const { store } = client
    this.#client = client
    this.#batches = new Batches<Compaction, true>(client, {
      async one({ name, entries, snapshot }, signal) {
        await store.compact(name, entries, snapshot, signal)
        return true
      },
      many: (all, signal) => store.compactMany?.(all, signal).then(() => all.map(() => true)),
    })
  }

  /** Starts whatever is due. The lock's next request should wait for the returned promise. */
  afterAppend(name: string, view: LogView, wasShared = false): Promise<void> | undefined {
    void this.#pruneIfDue()
    const urgency = this.#client.store.acceptsPositions
      ? urgencyOf(view, this.#failures?.has(name) === true)
      : urgencyOfWholeLog(view)
    if (urgency === undefined || this.#isCompacting(name, view)) return undefined
    const done = this.#run(name, view, urgency === 'soon' ? DELAY_MS : 0)
    // The next batch would skip the rows that the compaction has locked.
    if (urgency === 'soon' || (urgency === 'now' && !wasShared)) return undefined
    return new Promise((resolve) => {
      const timer = this.#client.clock.setTimer(resolve, MAX_HOLD_BACK_MS)
      void done.then(() => resolve(timer.cancel()))
    })
  }

  /**
   * Appends that time out still lengthen the log, and a store refuses to append to a full one. A
   * timeout has no cause, and a read would only time out too.
   */
  afterFailure(name: string, error: unknown): void {
    if (!(error instanceof EngineError && error.cause && error.outcome === 'unknown')) return
    if (this.#rescue !== undefined) return
    this.#rescue = this.#client
      .read({ operation: 'compact', lock: name }, [name], false)
      .then(async ({ viewOf }) => {
        const view = viewOf(name)
        if (urgencyOfWholeLog(view)) await this.#run(name, view, 0)
      })
      // The next failure tries again.
      .catch(() => {})
      .finally(() => {
        this.#rescue = undefined
      })
  }

  /** Has no effect if another process has compacted some of these entries meanwhile. */
  async compact(name: string, view: LogView, mayShare = false): Promise<void> {
    const task = { operation: 'compact', lock: name, size: view.lock.size }
    const prepare = (): Compaction => ({ name, entries: view.entries, snapshot: snapshotOf(view) })
    await this.#batches.send({ task, prepare, priority: () => 'entry' }, mayShare)
  }

  close(): void {
    this.#closing.abort()
  }

  /** A newer snapshot shows that the compaction is over, even if its reply has not arrived. */
  #isCompacting(name: string, { mark }: LogView): boolean {
    const running = this.#running.get(name)
    return running !== undefined && (running.mark === mark || this.#overtaken !== undefined)
  }

  async #run(name: string, view: LogView, delayMs: number): Promise<void> {
    this.#overtaken ??= this.#running.get(name)
    this.#running.set(name, view)
    try {
      if (delayMs > 0) await sleep(this.#client.clock, delayMs, this.#closing.signal, false)
      const mayShare = this.#client.store.compactMany !== undefined && !this.#failures?.has(name)
      await this.compact(name, view, mayShare)
      this.#failures?.delete(name)
    } catch (error) {
      // A later append tries again, unless one already has.
      if (this.#running.get(name) === view) this.#countFailure(name, error as Error)
    }
    if (this.#running.get(name) === view) this.#running.delete(name)
    if (this.#overtaken === view) this.#overtaken = undefined
  }

  #countFailure(name: string, error: Error): void {
    if (this.#failures === undefined || this.#closing.signal.aborted) return
    const count = (this.#failures.get(name) ?? 0) + 1
    if (this.#failures.size >= MAX_FAILING_LOCKS) this.#failures.clear()
    this.#failures.set(name, count)
    if (count < WARN_AFTER_FAILURES) return
    this.#failures = undefined
    warn({
      code: 'compaction-failing',
      severity: 'warning',
      seen: `Compaction failed ${count} times in a row: ${error.message}`,
      endangers: "The lock's log keeps growing, so its calls slow down and may eventually fail.",
      advice: "Check the server and the user's privileges. Test a custom store with storeContract.",
    })
  }

  async #pruneIfDue(): Promise<void> {
    const { clock, store } = this.#client
    if (store.prune === undefined || clock.now() < this.#nextPruneAt) return
    const prune = store.prune.bind(store)
    this.#nextPruneAt = Number.POSITIVE_INFINITY
    try {
      while (await this.#client.call({ operation: 'prune' }, prune)) {
        await sleep(clock, PRUNE_PAUSE_MS, this.#closing.signal, false)
      }
    } catch {
      // The next pass catches up.
    }
    this.#nextPruneAt = clock.now() + PRUNE_INTERVAL_MS
  }
}

/** For a store that returns the whole log with each call. */
function urgencyOfWholeLog({ entries, lock }: LogView): 'now' | undefined {
  const isLong = entries.length >= MIN_ENTRIES || lengthOf(entries) >= LONG_LOG_CHARACTERS
  return isLong || lock.hasDroppedResult ? 'now' : undefined
}

/** When to compact: before the next request, beside it, after `DELAY_MS`, or not at all. */
function urgencyOf(
  { entries, lock }: LogView,
  hasFailed: boolean,
): 'first' | 'now' | 'soon' | undefined {
  const last = entries.at(-1) as LogEntry
  // A store may rewrite all entries with each append, so records should not stay among them.
  const writes = entries.filter(isLargeWrite)
  const length = lengthOf(entries)
  if (writes.length > 1 || length >= MAX_LOG_CHARACTERS) return 'first'
  if (length - lengthOf(writes) >= Math.max(LONG_LOG_CHARACTERS, lock.size)) return 'now'
  if (lock.hasDroppedResult || (writes[0] && writes[0] !== last && !lock.isFinished)) return 'now'
  // In proportion to the state, so that snapshots add a constant factor to the cost of an entry.
  // Rounding lets processes agree on the entry that reaches the limit, whose sender compacts.
  let remaining = 2 ** Math.ceil(Math.log2(lock.size / 8))
  const due = entries.find(({ request }, index) => {
    remaining -= request.length
    return remaining <= 0 && index + 1 >= MIN_ENTRIES
  })
  if (due === undefined) return undefined
  const isLarge = lock.size >= LARGE_STATE_CHARACTERS
  // Other processes read the entries during the delay, and then do not need the snapshot.
  if (due === last) return isLarge ? 'soon' : 'now'
  const isOverdue = Math.abs(last.timeUs - due.timeUs) > OVERDUE_US
  return hasFailed || isOverdue || (!isLarge && entries.length % 4 === 0) ? 'now' : undefined
}

function lengthOf(entries: readonly LogEntry[]): number {
  return entries.reduce((sum, { request }) => sum + request.length, 0)
}

function isLargeWrite({ request }: LogEntry): boolean {
  return request.length >= LARGE_WRITE_CHARACTERS && request.includes('"type":"write"')
}

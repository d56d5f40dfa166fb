import { sleep } from '../../core/contract/clock.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { isTimeout } from '../../core/contract/failures.ts'
import { logWarning, type WarningSource } from '../../core/warnings/log.ts'
import { emitWarning } from '../../system/warnings.ts'
import { Batches } from './batches.ts'
import { SOON_MS, urgencyOf, urgencyOfWholeLog } from './compaction-policy.ts'
import { type LogView, snapshotOf } from './log-view.ts'
import type { Compaction } from './store.ts'
import type { StoreClient } from './store-client.ts'

/** The longest that a compaction delays the next request, which may be a renewal. */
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
  /** Consecutive failed compactions by lock name. */
  readonly #failures = new Map<string, number>()
  readonly #warnings: WarningSource
  #nextPruneAt = Number.NEGATIVE_INFINITY
  #rescue: Promise<void> | undefined

  constructor(client: StoreClient) {
    const { store } = client
    this.#client = client
    this.#warnings = { clock: client.clock, emitWarning }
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
      ? urgencyOf(view, this.#failures.has(name) === true)
      : urgencyOfWholeLog(view)
    if (urgency === undefined || this.#isCompacting(name, view)) return undefined
    const done = this.#run(name, view, urgency === 'soon' ? SOON_MS : 0)
    // The next batch would skip the rows that the compaction has locked.
    if (urgency === 'soon' || (urgency === 'now' && !wasShared)) return undefined
    return new Promise((resolve) => {
      const timer = this.#client.clock.setTimer(resolve, MAX_HOLD_BACK_MS)
      void done.then(() => resolve(timer.cancel()))
    })
  }

  /**
   * Appends that time out still lengthen the log, and a store refuses to append to a full one. After
   * a timeout, a read would only time out too.
   */
  afterFailure(name: string, error: unknown): void {
    if (!(error instanceof EngineError) || error.outcome !== 'unknown' || isTimeout(error)) return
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
      const mayShare = this.#client.store.compactMany !== undefined && !this.#failures.has(name)
      await this.compact(name, view, mayShare)
      this.#failures.delete(name)
    } catch (error) {
      // A later append tries again, unless one already has.
      if (this.#running.get(name) === view) this.#countFailure(name, error as Error)
    }
    if (this.#running.get(name) === view) this.#running.delete(name)
    if (this.#overtaken === view) this.#overtaken = undefined
  }

  #countFailure(name: string, error: Error): void {
    if (this.#closing.signal.aborted) return
    const count = (this.#failures.get(name) ?? 0) + 1
    if (this.#failures.size >= MAX_FAILING_LOCKS) this.#failures.clear()
    this.#failures.set(name, count)
    if (count < WARN_AFTER_FAILURES) return
    logWarning(this.#warnings, {
      code: 'compaction-failing',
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

import type { Holdfast, LockReport } from '../../../index.ts'
import { inspectLocks } from '../../common/reports/inspection.ts'
import { longestWaitMs } from '../../common/reports/lock-order.ts'

const PAGE_SIZE = 1000

/** A page with fewer names consisted mostly of other programs' keys. */
const SPARSE_PAGE = 100
const MS_PER_SPARSE_PAGE = 50

const DEADLOCK_INTERVAL_MS = 1000

/**
 * Reads the locks for each poll of `watch`. On Redis, listing scans every key of the database, so
 * after the first poll a long scan is spread over many. Known locks are still read every time.
 */
export class Sampler {
  readonly #holdfast: Holdfast
  readonly #prefix: string
  readonly #intervalMs: number
  #lastScan: ReadonlySet<string> | undefined
  #scan = new Set<string>()
  #cursor: string | undefined
  #deadlocked: ReadonlySet<string> = new Set()
  #nextCheckInMs = 0

  constructor(holdfast: Holdfast, prefix: string, intervalMs: number) {
    this.#holdfast = holdfast
    this.#prefix = prefix
    this.#intervalMs = intervalMs
  }

  /** Whether the last poll left its scan unfinished, so that new locks may be missing. */
  get isScanning(): boolean {
    return this.#cursor !== undefined
  }

  async locks(): Promise<LockReport[]> {
    let budgetMs = this.#lastScan === undefined ? Number.POSITIVE_INFINITY : this.#intervalMs
    do {
      const query = { prefix: this.#prefix, limit: PAGE_SIZE, cursor: this.#cursor }
      const { names, cursor } = await this.#holdfast.list(query)
      for (const name of names) this.#scan.add(name)
      this.#cursor = cursor
      if (names.length < SPARSE_PAGE) budgetMs -= MS_PER_SPARSE_PAGE
    } while (this.isScanning && budgetMs > 0)
    if (!this.isScanning) {
      this.#lastScan = this.#scan
      this.#scan = new Set()
    }
    const names = new Set([...(this.#lastScan ?? []), ...this.#scan])
    return await inspectLocks(this.#holdfast, [...names].sort())
  }

  /** The names of deadlocked locks. This reads whole queues, so it is refreshed less often. */
  async deadlocked(locks: readonly LockReport[]): Promise<ReadonlySet<string>> {
    this.#nextCheckInMs -= this.#intervalMs
    if (this.#nextCheckInMs > 0) return this.#deadlocked
    this.#nextCheckInMs = DEADLOCK_INTERVAL_MS
    const suspects = locks.filter(
      (lock) => lock.waiting > 0 && (longestWaitMs(lock) ?? Infinity) >= DEADLOCK_INTERVAL_MS,
    )
    const deadlocks = await this.#holdfast.deadlocksOf(suspects.map(({ name }) => name))
    this.#deadlocked = new Set(deadlocks.flatMap((deadlock) => deadlock.locks))
    return this.#deadlocked
  }
}

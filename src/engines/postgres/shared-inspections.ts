import type { RequestLimiter } from '../../core/backpressure/request-limiter.ts'
import type { InspectOptions, LockState } from '../../core/contract/engine.ts'
import { isIdle, type StoredLock, toLockState } from '../shared/stored-lock.ts'
import type { PostgresTask } from './errors.ts'
import { escapeText, unescapeText } from './protocol.ts'
import { CAN_READ_MANY, MANY_LOCKS, MAX_ENTRIES } from './reader-queries.ts'
import { ReadBatcher } from './shared-reads.ts'

/** Bounds the work of one statement. */
const MAX_LOCKS = 128

/** An element of `MANY_LOCKS`. */
interface LockRows extends Pick<StoredLock, 'kind' | 'leases' | 'waiting'> {
  readonly taken: number
  readonly waiters: readonly (StoredLock['waiters'][number] & { readonly endsUs: number })[]
}

type Snapshot = LockRows & { readonly nowUs: number }

/** Evaluates an expression of reader-queries.ts, and also resolves to the server's time. */
export type Select = <T>(
  task: PostgresTask,
  expression: string,
  args: readonly string[],
) => Promise<readonly [nowUs: number, value: T]>

/**
 * Serves concurrent inspections from a statement that locks no row. A lock that needs more than a
 * plain read is inspected alone, because a statement keeps its rows locked until it ends.
 */
export class SharedInspections {
  readonly #limiter: RequestLimiter
  readonly #select: Select
  readonly #batcher: ReadBatcher<Snapshot | undefined>
  /** Cached only while it is true, because an operator may upgrade the schema at any time. */
  #canShare = false

  constructor(limiter: RequestLimiter, select: Select) {
    this.#limiter = limiter
    this.#select = select
    this.#batcher = new ReadBatcher(limiter, MAX_LOCKS, (first, names) => this.#read(first, names))
  }

  async inspect(
    name: string,
    options: InspectOptions | undefined,
    inspectAlone: () => Promise<LockState | null>,
  ): Promise<LockState | null> {
    const task = { operation: 'inspect', lock: name }
    const rows = await this.#batcher.read(task, escapeText(name))
    if (rows === undefined || !isSettled(rows)) return await this.#limiter.send(inspectAlone, task)
    const waiters = rows.waiters.slice(0, options?.maxWaiters)
    const lock = decodeLock({ ...rows, name, waiters }, options)
    return isIdle(lock) ? null : lock
  }

  async #read(first: PostgresTask, names: readonly string[]): Promise<(Snapshot | undefined)[]> {
    if (names.length === 1) return []
    const task = { ...first, lock: undefined }
    try {
      this.#canShare ||= (await this.#select<boolean>(task, CAN_READ_MANY, []))[1]
      if (!this.#canShare) return []
      const [nowUs, locks] = await this.#select<(LockRows | null)[]>(task, MANY_LOCKS, names)
      return locks.map((rows) => (rows === null ? undefined : { ...rows, nowUs }))
    } catch (error) {
      this.#canShare = false
      throw error
    }
  }
}

/** Whether the rows are complete, and `inspect_1` would neither remove nor grant an entry. */
function isSettled({ leases, waiters, taken, waiting, nowUs }: Snapshot): boolean {
  const [first] = waiters
  return (
    leases.length <= MAX_ENTRIES &&
    leases.reduce((sum, { permits }) => sum + permits, 0) === taken &&
    leases.every(({ freeUs }) => freeUs > nowUs) &&
    waiters.length === waiting &&
    waiters.every(({ endsUs }) => endsUs > nowUs) &&
    (first === undefined || taken + first.permits > first.capacity)
  )
}

/** The state of a lock whose entries come from an expression of reader-queries.ts. */
export function decodeLock(
  lock: Omit<StoredLock, 'wallUs'>,
  options: InspectOptions | undefined,
): LockState {
  const decode = <T extends { about: string }>(entry: T): T => ({
    ...entry,
    about: unescapeText(entry.about),
  })
  const entries = { leases: lock.leases.map(decode), waiters: lock.waiters.map(decode) }
  return toLockState({ ...lock, ...entries, wallUs: lock.nowUs }, options)
}

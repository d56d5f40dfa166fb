import type { Clock } from '../../core/contract/clock.ts'
import type {
  Claim,
  Engine,
  EntryStatus,
  Guarantees,
  Held,
  ListQuery,
  LockPage,
  LockState,
  QueueEntry,
  ReleaseOptions,
  Unknown,
} from '../../core/contract/engine.ts'
import { closedError, EngineError } from '../../core/contract/errors.ts'
import type { Finding } from '../../core/contract/finding.ts'
import { clearInterval, setInterval } from '../../system/timers.ts'
import { Mailboxes } from '../shared/mailboxes.ts'
import { Database } from './connection/database.ts'
import { fileFindings, observe } from './diagnosis.ts'
import type { Binding } from './driver/binding.ts'
import { engineError } from './driver/errors.ts'
import type { MachineClock } from './platform/machine-clock.ts'
import { quickAcquire, quickRelease } from './queue/fast-path.ts'
import { Line } from './queue/queue.ts'
import type { Spot } from './queue/queue-status.ts'
import { decode, encode } from './storage/schema.ts'
import type { GrantNotice, Transaction } from './storage/transaction.ts'

/** How the engine is set up, every gap filled. */
export interface SqliteSettings {
  readonly binding: Binding
  readonly path: string
  readonly clock: Clock
  readonly machine: MachineClock
  readonly wallMicros: () => number
  readonly random: () => number
  /** How long one call goes on trying while other processes are in the file. */
  readonly commandTimeoutMs: number
  /** How long the last fence of a lock is kept after its last use. */
  readonly fenceTtlMs: number
  /** For tests: other versions of the file. */
  readonly migrations?: readonly string[]
}

const GUARANTEES: Guarantees = {
  fence: true,
  fifo: true,
  push: true,
  shared: true,
  kinds: ['mutex', 'semaphore', 'read-write', 'election'],
}

/** How often waiters look for a ring that got lost; and where nobody tells of rings at all. */
const NET_MS = 250
const NET_UNWATCHED_MS = 20

/** Most names that one page takes the trouble to look at. */
const PAGE_MAX = 500

/** Locks in a file, for all processes of one machine. Every call is part of one transaction. */
export class SqliteEngine implements Engine {
  readonly name = 'sqlite'
  readonly guarantees: Guarantees = GUARANTEES
  /** Core goes by it too. */
  readonly clock: Clock
  readonly #database: Database
  readonly #settings: SqliteSettings
  readonly #mailboxes = new Mailboxes((waits) => {
    if (waits === 0) this.#attend()
  })
  readonly #listeners = new Set<(cause: EngineError) => void>()
  #net: NodeJS.Timeout | undefined
  /** Places that know they are the first in their line. */
  #fronts = new Set<string>()
  #closed = false

  constructor(settings: SqliteSettings) {
    this.#settings = settings
    this.clock = settings.clock
    this.#database = new Database({
      ...settings,
      onNews: (news, transaction) => this.#receive(news, transaction),
      onRing: () => this.#rung(),
      onReopened: () => this.#mailboxes.reset(),
      onLoss: (cause) => this.#lost(cause),
    })
  }

  /** Opens the file; rejects with `EngineError` when it cannot be used. */
  async open(): Promise<void> {
    const nothing = () => undefined
    await this.#database.run('connect', undefined, nothing, nothing)
  }

  async diagnose(): Promise<readonly Finding[]> {
    await this.open()
    const { binding, path } = this.#settings
    try {
      return fileFindings(observe(binding, path, this.#database.watched))
    } catch (error) {
      throw engineError({ operation: 'diagnose', lock: undefined }, path, error, 'none')
    }
  }

  acquire(claim: Claim): Promise<EntryStatus> {
    const acquire = (transaction: Transaction): Spot => {
      const line = Line.fitting(transaction, claim.name, claim.shape)
      const spot = line.acquire(claim)
      line.save()
      return spot
    }
    return this.#at('acquire', claim, acquire, (transaction) => quickAcquire(transaction, claim))
  }

  wait(place: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    const news = this.#mailboxes.next(place, signal)
    this.#attend()
    return news
  }

  async renew(places: readonly QueueEntry[]): Promise<readonly (EntryStatus | Unknown)[]> {
    this.#assertOpen()
    return await Promise.all(places.map((place) => this.#renew(place)))
  }

  async #renew(place: QueueEntry): Promise<EntryStatus | Unknown> {
    try {
      return await this.#at('renew', place, (transaction) => {
        const line = Line.find(transaction, place.name)
        const spot: Spot = line?.renew(place) ?? { state: 'absent' }
        line?.save()
        return spot
      })
    } catch (error) {
      if (error instanceof EngineError) return { state: 'unknown', error }
      throw error
    }
  }

  release(place: QueueEntry, options: ReleaseOptions = {}): Promise<boolean> {
    return this.#database.run(
      'release',
      place.name,
      (transaction) => {
        const line = Line.find(transaction, place.name)
        const released = line?.release(place, options.force) ?? false
        line?.save()
        return released
      },
      (released) => {
        this.#mailboxes.left(place)
        return released
      },
      options.force === true ? undefined : (transaction) => quickRelease(transaction, place),
    )
  }

  inspect(name: string): Promise<LockState | null> {
    return this.#database.run(
      'inspect',
      name,
      (transaction) => {
        const line = Line.find(transaction, name)
        if (line === undefined) return null
        line.look()
        line.save()
        return line.inspect()
      },
      (state) => state,
    )
  }

  list(query: ListQuery): Promise<LockPage> {
    return this.#database.run(
      'list',
      undefined,
      (transaction) => listLocks(transaction, query),
      (page) => page,
    )
  }

  onLoss(listener: (cause: EngineError) => void): () => void {
    const entry = (cause: EngineError): void => listener(cause)
    this.#listeners.add(entry)
    return () => {
      this.#listeners.delete(entry)
    }
  }

  async close(): Promise<void> {
    this.#closed = true
    clearInterval(this.#net)
    this.#mailboxes.close()
    this.#database.close()
  }

  #assertOpen(lock?: string): void {
    if (this.#closed) throw closedError(lock)
  }

  #at(
    operation: string,
    place: QueueEntry,
    work: (transaction: Transaction) => Spot,
    quick?: (transaction: Transaction) => Spot | undefined,
  ): Promise<EntryStatus> {
    const after = (spot: Spot, { sentAt }: Transaction): EntryStatus => {
      if (spot.state === 'waiting') {
        this.#mailboxes.waiting(place)
        if (spot.ahead === 0) this.#fronts.add(place.identity)
        this.#attend()
        return spot
      }
      const standing = spot.state === 'held' ? this.#held(spot, sentAt) : spot
      this.#mailboxes.settled(place, standing.state === 'held' ? standing : undefined)
      return standing
    }
    return this.#database.run(operation, place.name, work, after, quick)
  }

  #receive({ name, identity, grant }: GrantNotice, { sentAt, nowUs }: Transaction): void {
    if (grant === null) return this.#mailboxes.notify({ name, identity })
    const { fence, endsUs } = grant
    this.#mailboxes.notify(
      { name, identity },
      this.#held({ fence, leftUs: endsUs - nowUs }, sentAt),
    )
  }

  /** A process that rings without a grant wants this one to look at its file. */
  #rung(): void {
    if (!this.#hear()) this.#database.check()
  }

  /** Finds out what was granted to this process by others; whether there was anything. */
  #hear(): boolean {
    if (this.#closed || this.#mailboxes.expected === 0) return false
    let any = false
    for (const name of this.#mailboxes.awaited()) {
      const found = this.#database.granted(name)
      if (found === undefined) return any
      for (const grant of found.grants) {
        const place = { name, identity: grant.identity }
        if (!this.#mailboxes.awaits(place)) continue
        any = true
        this.#mailboxes.notify(
          place,
          grant.leftUs > 0 ? this.#held(grant, found.sentAt) : undefined,
        )
      }
      // The front may have been stopped, and then nobody looks at what is over.
      if (found.isOver) this.#mailboxes.wakeFirst(name)
    }
    return any
  }

  #held(grant: { fence: number; leftUs: number }, sentAt: number): Held {
    const deadline = sentAt + grant.leftUs / 1000
    this.#database.relied(deadline)
    return { state: 'held', fence: grant.fence, deadline }
  }

  #lost(cause: EngineError): void {
    this.#mailboxes.reset()
    for (const listener of this.#listeners) listener(cause)
  }

  /** Keeps looking as long as a place waits, and the process alive as long as a call does. */
  #attend(): void {
    if (this.#closed) return
    if (this.#net === undefined) {
      if (this.#mailboxes.expected + this.#mailboxes.waits === 0) return
      const everyMs = this.#database.watched ? NET_MS : NET_UNWATCHED_MS
      this.#net = setInterval(() => this.#catch(), everyMs)
    }
    if (this.#mailboxes.waits > 0) this.#net.ref()
    else this.#net.unref()
  }

  #catch(): void {
    if (this.#mailboxes.expected + this.#mailboxes.waits === 0) {
      clearInterval(this.#net)
      this.#net = undefined
      this.#fronts.clear()
      return
    }
    this.#database.check()
    this.#hear()
    this.#tellFronts()
  }

  /**
   * Only the first in a line plans its looks by what keeps the lock taken. Nobody tells a place
   * that those before it gave up or died: it would find a lock that has come free seconds later.
   */
  #tellFronts(): void {
    const fronts = new Set<string>()
    for (const name of this.#mailboxes.awaited()) {
      const identity = this.#database.frontOf(name)
      if (identity === undefined) continue
      if (this.#fronts.has(identity)) fronts.add(identity)
      else this.#mailboxes.notify({ name, identity })
    }
    this.#fronts = fronts
  }
}

/** The next names after the cursor, without those whose leases turn out to be over. */
function listLocks(transaction: Transaction, query: ListQuery): LockPage {
  const limit = Math.min(query.limit, PAGE_MAX)
  const prefix = encode(query.prefix)
  const names: string[] = []
  const rows = transaction.sql.lockNames.all(query.cursor ?? '', prefix, limit)
  let last = ''
  for (const row of rows) {
    const name = row['name'] as string
    if (!name.startsWith(prefix)) return { names }
    last = name
    if ((row['quiet_us'] as number) <= transaction.nowUs) {
      const line = Line.find(transaction, decode(name))
      line?.look()
      line?.save()
      if (line?.taken !== true) continue
    }
    names.push(decode(name))
  }
  return rows.length < limit ? { names } : { names, cursor: last }
}

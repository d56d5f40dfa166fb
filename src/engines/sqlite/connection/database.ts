import { existsSync } from 'node:fs'
import { closedError, HoldfastError } from '../../../core/contract/errors.ts'
import { isLogging, logCommand } from '../../../system/command-log.ts'
import {
  clearTimeout,
  monotonicMs,
  nextTick,
  queueMicrotask,
  setImmediate,
  setTimeout,
} from '../../../system/timers.ts'
import { Lookout } from '../disk/check-scheduler.ts'
import {
  engineError,
  fileError,
  isBusy,
  isFull,
  leavesFileIntact,
  mayPass,
  NoSpareError,
} from '../driver/errors.ts'
import { type Grants, readFront, readGrants } from '../storage/grants.ts'
import { isFarNumber } from '../storage/overflow.ts'
import { SPARE_PAGES } from '../storage/space-reserve.ts'
import {
  type GrantNotice,
  ring,
  type Surroundings,
  type Transaction,
} from '../storage/transaction.ts'
import { DatabaseFile } from './database-file.ts'
import { type Job, jobOf } from './job.ts'
import type { DatabaseParts } from './options.ts'

/** Most calls in one transaction: it must stay short for the others. */
const BATCH = 32

/** Transactions in a row before timers and other work of this process get their turn. */
const TURNS = 16

/** Tries at once before the pauses between two tries begin to grow. */
const QUICK_TRIES = 4
const LONGEST_PAUSE_MS = 4

/** Tries for which room is made: the log starts anew only when nobody reads in that moment. */
const RELIEFS = 5

const NOTHING = (): void => undefined

/**
 * The queue of calls, and short transactions for them: calls of one moment share one. While another
 * process is in the file, they wait without blocking the event loop.
 */
export class Database {
  readonly #parts: DatabaseParts
  readonly #lookout: Lookout
  readonly #file: DatabaseFile
  #queue: Job[] = []
  #scheduled = false
  #wasBatch = false
  #inARow = 0
  #tries = 0
  #retry: NodeJS.Timeout | undefined
  /** For the job in front room was made so often. */
  #reliefs = 0
  /** For the job in front the numbers of the file were mended. */
  #mended = false
  /** So many jobs go one by one: where there is no room for one, there may be for the next. */
  #apart = 0
  /** The file is gone, and those who relied on it are about to be told. */
  #losing = false
  /** The file has to be opened although no call needs it. */
  #owes = false
  #closed = false

  constructor(parts: DatabaseParts) {
    this.#parts = parts
    this.#lookout = new Lookout(parts.clock, () => this.check())
    this.#file = new DatabaseFile(parts, () => this.#lookout.hint())
  }

  /** Whether the operating system tells when another process granted something. */
  get watched(): boolean {
    return this.#file.session?.bells.watched === true
  }

  /**
   * Does `work` within a transaction and resolves to what `after` makes of it, which runs right
   * after the commit. `work` may run more than once, each time in a transaction of its own. `quick`
   * is tried before when the call is alone: one statement that does it all, or answers undefined.
   */
  run<T, R>(
    operation: string,
    lock: string | undefined,
    work: (transaction: Transaction) => T,
    after: (result: T, transaction: Transaction) => R,
    quick?: (transaction: Transaction) => T | undefined,
  ): Promise<R> {
    const answer = new Promise<R>((resolve, reject) => {
      if (this.#closed) return reject(closedError(lock))
      const settle = { resolve, reject }
      const task = { operation, lock, work, after, quick }
      this.#queue.push(jobOf(task, this.#parts.commandTimeoutMs, settle))
      if (this.#retry === undefined && !this.#losing) this.#schedule()
    })
    if (isLogging) void logCommand({ engine: 'sqlite', operation, lock }, answer)
    return answer
  }

  /** What this process holds of a lock; `undefined` when the file was busy. */
  granted(name: string): Grants | undefined {
    return this.#read((around) => readGrants(around, name, this.#parts.clock.now()))
  }

  /** The place of this process that is the first to wait for a lock, as far as can be told. */
  frontOf(name: string): string | undefined {
    return this.#read((around) => readFront(around, name))
  }

  /** Something is held in the file until this moment of the clock. */
  relied(until: number): void {
    this.#lookout.relied(until)
  }

  /** Looks whether files and bell are still there; if not, starts anew. */
  check(): void {
    if (this.#closed || this.#losing) return
    const change = this.#file.change()
    if (change !== undefined) return this.#lose(change)
    const { session } = this.#file
    if (session === undefined) {
      if (this.#owes && this.#queue.length === 0) this.#reopen()
    } else if (!session.bells.hangs) {
      this.#file.leave()
      this.#reopen()
    }
  }

  close(): void {
    if (this.#closed) return
    this.#closed = true
    clearTimeout(this.#retry)
    this.#lookout.close()
    for (const job of this.#queue.splice(0)) job.reject(closedError(job.lock))
    this.#file.leave()
  }

  /** The file is not what it was: leaves it, tells so, and only then opens what is there now. */
  #lose(change: string): void {
    const { path } = this.#parts
    const isStill = this.#file.giveUp()
    this.#tries = 0
    this.#losing = true
    // A caller that was granted a lock a moment ago has its lease by then, and hears of its end.
    setImmediate(() => {
      this.#losing = false
      if (this.#closed) return
      const problem =
        `${JSON.stringify(path)} ${change} while in use, and all that was held in it is lost; let ` +
        'nothing delete, replace or cut it, or a file beside it, as long as programs use its locks'
      this.#parts.onLoss(fileError('look', problem))
      // What this process held must not stay taken in a database that goes on.
      if (isStill) this.#reopen()
      else if (this.#queue.length > 0) this.#schedule()
    })
  }

  #read<T>(read: (around: Surroundings) => T): T | undefined {
    const { around } = this.#file
    if (around === undefined || this.#closed) return undefined
    try {
      return read(around)
    } catch {
      return undefined
    }
  }

  /**
   * Others respect what this process held until it has opened the file and said that it is lost.
   * They may be in the way for longer than one call tries: `check` repeats it while leases last.
   */
  #reopen(): void {
    // One that is gone has taken everything along, and is not made for nobody.
    this.#owes = existsSync(this.#parts.path)
    if (!this.#owes) return
    const settle = () => {
      this.#owes = false
    }
    this.run('connect', undefined, NOTHING, settle).catch(NOTHING)
  }

  #schedule(): void {
    if (this.#scheduled) return
    this.#scheduled = true
    this.#inARow += 1
    if (this.#inARow < TURNS) {
      // The callers of one transaction resume several microtasks apart, and nextTick collects them.
      const defer = this.#wasBatch ? nextTick : queueMicrotask
      defer(() => this.#flush())
    } else {
      this.#inARow = 0
      setImmediate(() => this.#flush())
    }
  }

  #flush(): void {
    this.#scheduled = false
    if (this.#closed || this.#losing || this.#queue.length === 0) return
    this.#wasBatch = this.#queue.length > 1
    if (this.#queue.length === 1 && this.#hurry(this.#queue[0] as Job)) return
    const batch = this.#queue.slice(0, this.#apart > 0 ? 1 : BATCH)
    let stage: 'begin' | 'work' | 'commit' = 'begin'
    let transaction: Transaction
    let outcomes: (() => void)[]
    try {
      const change = this.#file.begin(this.#tries > QUICK_TRIES)
      if (change !== undefined) return this.#lose(change)
      stage = 'work'
      transaction = this.#file.transaction()
      outcomes = this.#perform(batch, transaction)
      stage = 'commit'
      this.#file.session?.sql.commit.get()
    } catch (error) {
      if (stage !== 'begin') this.#file.rollback()
      return this.#failed(batch, error, stage)
    }
    this.#tries = 0
    this.#done(batch)
    for (const outcome of outcomes) outcome()
    if (this.#queue.length > 0) this.#schedule()
  }

  /** Does a lone call in one statement; false where that cannot be. */
  #hurry(job: Job): boolean {
    if (job.quick === undefined || job.lock === undefined) return false
    const { around } = this.#file
    // Where others want the lock too, not even a look at the clock is spent on this.
    if (around?.calm.has(job.lock) !== true || !around.meta.settled) return false
    if (!this.#file.seen) return false
    let outcome: (() => void) | undefined
    try {
      outcome = job.quick(this.#file.transaction())
    } catch (error) {
      this.#failed([job], error, 'commit')
      return true
    }
    if (outcome === undefined) return false
    this.#tries = 0
    this.#done([job])
    outcome()
    if (this.#queue.length > 0) this.#schedule()
    return true
  }

  /** The jobs in front are answered, or about to be. */
  #done(batch: readonly Job[]): void {
    this.#queue.splice(0, batch.length)
    this.#apart = Math.max(0, this.#apart - batch.length)
    this.#reliefs = 0
    this.#mended = false
  }

  #perform(batch: readonly Job[], transaction: Transaction): (() => void)[] {
    const outcomes: (() => void)[] = []
    const notices: GrantNotice[] = []
    for (const job of batch) {
      try {
        outcomes.push(job.work(transaction))
        if (job.takes && !this.#hasSpare(transaction)) throw new NoSpareError()
      } catch (error) {
        // A refusal concerns one call, and left everything as it was.
        if (!(error instanceof HoldfastError)) throw error
        outcomes.push(() => job.reject(error))
      }
      const { news } = transaction
      if (news.length === 0) continue
      transaction.news = []
      for (const each of news) {
        outcomes.push(() => this.#parts.onNews(each, transaction))
        if (each.grant !== null && each.grant.process !== transaction.process) notices.push(each)
      }
    }
    const { around } = this.#file
    if (notices.length > 0 && around !== undefined) outcomes.unshift(() => ring(around, notices))
    return outcomes
  }

  /** Whether enough is free for those who hold something. */
  #hasSpare({ sql }: Transaction): boolean {
    return (sql.freePages.get()?.[0] as number) >= SPARE_PAGES
  }

  #failed(batch: readonly Job[], error: unknown, stage: 'begin' | 'work' | 'commit'): void {
    if (mayPass(error)) return this.#tryAgain(error)
    if (isFull(error) && this.#makeRoom(batch, error)) return
    if (isFarNumber(error) && this.#mend()) return
    this.#tries = 0
    const intact = leavesFileIntact(error)
    const change = intact ? undefined : this.#file.change()
    if (change !== undefined) {
      this.#lose(change)
      if (stage !== 'commit') return
    }
    this.#done(batch)
    const outcome = stage === 'commit' && !intact ? 'unknown' : 'none'
    // Whatever is wrong with the file, the next call finds out anew.
    if (!intact) this.#file.leave()
    for (const job of batch) job.reject(engineError(job, this.#parts.path, error, outcome))
    if (this.#queue.length > 0 && !this.#losing) this.#schedule()
  }

  /** Makes room and has the jobs tried again; false where that was done in vain. */
  #makeRoom(batch: readonly Job[], error: unknown): boolean {
    const { room } = this.#file.session ?? {}
    const most = error instanceof NoSpareError ? 1 : RELIEFS
    if (room === undefined || this.#reliefs >= most) return false
    this.#reliefs += 1
    this.#apart = Math.max(this.#apart, batch.length)
    const inTheWay = room.make()
    if (inTheWay !== undefined && error instanceof NoSpareError) {
      // That says nothing of the disk: several processes began on a new file at one moment.
      this.#reliefs -= 1
      this.#tryAgain(inTheWay)
      return true
    }
    this.#flushIn(this.#reliefs === 1 ? 0 : this.#parts.random() * LONGEST_PAUSE_MS)
    return true
  }

  /** Has the jobs tried again with numbers that can be read; false where that was done in vain. */
  #mend(): boolean {
    const { session } = this.#file
    if (session === undefined || this.#mended) return false
    try {
      session.mend()
    } catch (error) {
      if (!isBusy(error)) return false
      this.#tryAgain(error)
      return true
    }
    this.#mended = true
    this.#flushIn(0)
    return true
  }

  /** Another process is in the file. Chance keeps the two from meeting again and again. */
  #tryAgain(error: unknown): void {
    const nowMs = monotonicMs()
    // They came one after another, and all have the same time.
    while (this.#queue[0] !== undefined && this.#queue[0].untilMs <= nowMs) {
      const job = this.#queue.shift()
      job?.reject(engineError(job, this.#parts.path, error, 'none'))
    }
    if (this.#queue.length === 0) {
      this.#tries = 0
      return
    }
    this.#tries += 1
    if (this.#tries <= QUICK_TRIES) {
      this.#scheduled = true
      setImmediate(() => this.#flush())
      return
    }
    const longestMs = Math.min(2 ** (this.#tries - QUICK_TRIES), LONGEST_PAUSE_MS)
    this.#flushIn(1 + this.#parts.random() * longestMs)
  }

  #flushIn(ms: number): void {
    this.#retry = setTimeout(() => {
      this.#retry = undefined
      this.#flush()
    }, ms)
  }
}

import { monotonicMs } from '../../../system/timers.ts'
import { changeOf } from '../disk/file-monitor.ts'
import { Opening } from '../disk/preflight.ts'
import { isBusy } from '../driver/errors.ts'
import { type Surroundings, Transaction } from '../storage/transaction.ts'
import type { DatabaseParts } from './options.ts'
import { openSession, type Session, surroundingsOf } from './session.ts'

/** A file and the name under which this engine stands in it. */
interface Tenure {
  readonly file: string
  readonly bell: string
}

/** How long the database counts as being there once it was seen. */
const GLANCE_MS = 5

/** Most locks whose numbers are remembered. */
const IDS_MAX = 10_000

/**
 * The file as this process finds it: open or not, and still the same or not. What was held in a
 * file that is gone is lost, and the process that opens the next one must know it.
 */
export class DatabaseFile {
  /** While it is open. */
  session: Session | undefined
  /** What transactions work with while it is open. */
  around: Surroundings | undefined
  readonly #parts: DatabaseParts
  readonly #opening: Opening
  /** Something changed beside the file. */
  readonly #onChange: () => void
  #glancedMs = Number.NEGATIVE_INFINITY
  /** The file that was opened last. */
  #established: string | undefined
  /** Where something may be held, also while it is not open. */
  #tenure: Tenure | undefined
  #lostBell: string | undefined

  constructor(parts: DatabaseParts, onChange: () => void) {
    this.#parts = parts
    this.#opening = new Opening(parts.path, parts.binding)
    this.#onChange = onChange
  }

  /**
   * Opens the file where it is not open, and begins a transaction. Throws while another process is
   * in the file. Says what became of the file where it is lost; then nothing is begun. `looks` has
   * it look at the file also where others are in there.
   */
  begin(looks: boolean): string | undefined {
    const { session } = this
    if (session === undefined) return this.change() ?? this.#open()
    let busy: Error | undefined
    try {
      begin(session)
    } catch (error) {
      // While others are in the file the look costs only what the pauses between tries are for.
      if (!isBusy(error) || !looks) throw error
      busy = error as Error
    }
    if (busy === undefined && this.seen) return undefined
    this.#glancedMs = monotonicMs()
    const change = session.presence.glance()
    if (change === undefined && busy !== undefined) throw busy
    if (change !== undefined && busy === undefined) this.rollback()
    return change
  }

  /**
   * Whether the database was seen a moment ago. A grant in a file that was deleted or replaced
   * excludes nobody. The process that makes the new file first waits until this one must have
   * noticed, so one look in `GLANCE_MS` is enough. After a stop or a blocked event loop this
   * process looks before its first grant.
   */
  get seen(): boolean {
    return monotonicMs() - this.#glancedMs < GLANCE_MS
  }

  /** What a call of this moment works with, within what `begin` began. */
  transaction(): Transaction {
    const around = this.around as Surroundings
    if (around.lockIds.size > IDS_MAX) around.lockIds.clear()
    if (around.calm.size > IDS_MAX) around.calm.clear()
    const sentAt = this.#parts.clock.now()
    return new Transaction(around, sentAt, this.#parts.wallMicros())
  }

  rollback(): void {
    this.around?.meta.forget()
    try {
      this.session?.sql.rollback.run()
    } catch {
      // SQLite has rolled back by itself.
    }
  }

  /** Closes the file, and takes this process off its list where nothing is held. */
  leave(): void {
    const session = this.session
    if (session === undefined) return
    this.session = undefined
    this.around = undefined
    try {
      if (session.presence.look() === undefined) {
        const dropped = session.sql.dropIdleProcess.get(session.process)
        if (dropped !== undefined) this.#tenure = undefined
      }
    } catch {
      // The process that opens the file next does it.
    }
    session.close()
  }

  /** What became of the file in which something may be held, `undefined` if nothing. */
  change(): string | undefined {
    if (this.session !== undefined) return this.session.presence.look()
    return this.#tenure && changeOf(this.#parts.path, this.#tenure.file)
  }

  /** Leaves a file that is not what it was. Says whether the database itself is still there. */
  giveUp(): boolean {
    const { session } = this
    const isStill = session !== undefined && session.presence.glance() === undefined
    this.#lostBell = session?.bell
    this.#opening.lost()
    session?.presence.clear()
    this.leave()
    this.#tenure = undefined
    return isStill
  }

  /** Opens the file and begins. Says what became of the one before if it was another. */
  #open(): string | undefined {
    const tenure = this.#tenure
    const session = openSession({
      ...this.#parts,
      opening: this.#opening,
      established: this.#established,
      lostBell: this.#lostBell,
      keptBell: tenure?.bell,
      onChange: this.#onChange,
    })
    const { file, bell } = session
    const isFirst = this.#established === undefined
    this.session = session
    this.around = surroundingsOf(session, this.#parts)
    this.#established = file
    this.#lostBell = undefined
    this.#tenure = { file, bell }
    if (!session.isKnown) return 'was replaced'
    begin(session)
    if (!isFirst) this.#parts.onReopened()
    return undefined
  }
}

/** Most failures say only that another process is in the file: nobody reads where that was. */
function begin({ sql }: Session): void {
  const { stackTraceLimit } = Error
  Error.stackTraceLimit = 0
  try {
    sql.begin.get()
  } finally {
    Error.stackTraceLimit = stackTraceLimit
  }
}

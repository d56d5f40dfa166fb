import { closeSync, openSync, rmSync, writeSync } from 'node:fs'
import { statOf } from '../disk/file-monitor.ts'
import type { SqliteConnection } from '../driver/binding.ts'
import { AtItError, isBusy } from '../driver/errors.ts'

/** Pages that a file gets free for what comes, and how few of them are too few. */
const FREE_PAGES = 64
const LOW_PAGES = 32

/** Pages that its log has room for. */
const LOG_PAGES = 48

/** Of those, what only renewals and releases may use. */
export const SPARE_PAGES = 16

/**
 * By how many pages a file grows at once: a part of what it has, and less where the disk is small.
 */
const LEAST_GROWTH = 24
const LONGEST_GROWTH = 2048

/**
 * Room on the disk that is taken in advance, so that what is held goes on when the disk is full. A
 * commit needs room in the log, which starts anew once all of it is in the file; and for that every
 * page needs its room in the file. So pages are added while the disk has room, all at once, and
 * used later.
 */
export class Room {
  readonly #connection: SqliteConnection
  readonly #path: string

  constructor(connection: SqliteConnection, path: string) {
    this.#connection = connection
    this.#path = path
  }

  /**
   * Takes what is missing, where the disk has it. Throws nothing: a full one has to do. Returns
   * what was in the way where another process was, which may have done it.
   */
  keep(): unknown {
    try {
      const pageBytes = this.#number('page_size')
      const pages = this.#number('page_count')
      const free = this.#number('freelist_count')
      if (free < LOW_PAGES) {
        const wanted = Math.min(LONGEST_GROWTH, Math.max(FREE_PAGES, Math.ceil(pages / 4)))
        // What grew into the log and finds no room in the file would keep the log from ever ending.
        const more = [wanted, LEAST_GROWTH].find((each) =>
          this.#hasRoom(pages * pageBytes, (free + 2 * each) * pageBytes),
        )
        if (more !== undefined) {
          this.#write((free + more) * pageBytes)
          this.#startLogAnew()
        }
      } else if ((statOf(`${this.#path}-wal`)?.size ?? 0) < LOG_PAGES * pageBytes) {
        this.#write(LOG_PAGES * pageBytes)
      }
      // Left by a process that could not finish.
      if ((statOf(this.#path)?.size ?? 0) < pages * pageBytes) this.#startLogAnew()
      return undefined
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code === 'EEXIST') return new AtItError()
      return isBusy(error) ? error : undefined
    }
  }

  /** A write found no room: makes some where that can be. Returns what `keep` does. */
  make(): unknown {
    try {
      this.#startLogAnew()
    } catch {
      // What is in the log needs room in the file too.
    }
    return this.keep()
  }

  /** Brings all of the log into the file, so that the next commit may write over it. */
  #startLogAnew(): void {
    this.#connection.prepare('PRAGMA wal_checkpoint(PASSIVE)').all()
  }

  /**
   * Whether a file as long as this one can be longer by so much. Only a write tells, since users
   * have quotas and processes have limits.
   */
  #hasRoom(length: number, bytes: number): boolean {
    const path = `${this.#path}-room`
    rmSync(path, { force: true })
    const file = openSync(path, 'wx', 0o600)
    try {
      let done = 0
      while (done < bytes)
        done += writeSync(file, Buffer.alloc(bytes - done), 0, null, length + done)
      return true
    } catch {
      return false
    } finally {
      closeSync(file)
      rmSync(path, { force: true })
    }
  }

  /** Writes pages, and gives them free: in two commits, since one would leave them out. */
  #write(bytes: number): void {
    try {
      // The rest of a lock that is none, and over since ever.
      this.#connection
        .prepare(
          `INSERT INTO rest (lock, permits, ends_us, fence, granted_us, about, identity)
          VALUES (0, 0, 0, 0, 0, ?, '')`,
        )
        .run('.'.repeat(bytes))
    } finally {
      this.#connection.exec('DELETE FROM rest WHERE lock = 0')
    }
  }

  #number(name: string): number {
    const row = this.#connection.prepare(`PRAGMA ${name}`).get()
    return Number(Object.values(row ?? {})[0])
  }
}

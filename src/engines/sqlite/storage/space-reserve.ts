import { closeSync, openSync, rmSync, writeSync } from 'node:fs'
import { statIfExists } from '../disk/file-monitor.ts'
import { pragma, type SqliteConnection } from '../driver/binding.ts'
import { isBusy, ReserveBusyError, WalBusyError } from '../driver/errors.ts'

/** The freelist is refilled to at least the target when it drops below the minimum. */
const TARGET_FREE_PAGES = 64
const MIN_FREE_PAGES = 32

/** Pages preallocated in the WAL. */
const WAL_PAGES = 48

/** Free pages that an acquire must leave for renewals and releases. */
export const RESERVED_PAGES = 16

/** The file grows by a quarter at a time, or by the minimum if the disk is nearly full. */
const MIN_GROWTH_PAGES = 24
const MAX_GROWTH_PAGES = 2048

/** The payload of an overflow page, and an allowance for a record's name and index entries. */
const PAYLOAD_BYTES = 1020
const RECORD_OVERHEAD_PAGES = 16

/** The free pages needed to store a record of this size and still leave enough for locks. */
export function freePagesNeeded(bytes: number): number {
  return Math.ceil(bytes / PAYLOAD_BYTES) + RECORD_OVERHEAD_PAGES + MIN_FREE_PAGES
}

/**
 * Preallocates disk space so that existing leases keep working on a full disk. A commit needs space
 * in the WAL, the WAL is reused only after a complete checkpoint, and a checkpoint needs space for
 * every page in the main file. Pages are therefore allocated in bulk and kept on the freelist.
 */
export class SpaceReserve {
  readonly #connection: SqliteConnection
  readonly #path: string

  constructor(connection: SqliteConnection, path: string) {
    this.#connection = connection
    this.#path = path
  }

  /**
   * Tops up the reserve as far as the disk allows. Never throws, but returns the busy error if
   * another process interfered, which may have been doing the same.
   */
  replenish(): Error | undefined {
    try {
      this.#grow(MIN_FREE_PAGES)
      return undefined
    } catch (error) {
      return asBusy(error)
    }
  }

  /**
   * Grows the freelist for a lock, or to `pages` for a record. Returns a busy error if the write
   * should be retried. For a record, that includes success: others may use the pages first.
   */
  makeRoom(pages: number | undefined): Error | undefined {
    try {
      this.#checkpoint()
      if (pages === undefined) return this.replenish()
      // The first write also creates the table.
      return this.#grow(pages + RECORD_OVERHEAD_PAGES) ? new ReserveBusyError() : undefined
    } catch (error) {
      return asBusy(error)
    }
  }

  /** Returns false if fewer than `minPages` are free and the disk has no room for more. */
  #grow(minPages: number): boolean {
    let hasRoom = true
    const pageBytes = Number(pragma(this.#connection, 'page_size'))
    const pages = Number(pragma(this.#connection, 'page_count'))
    const free = Number(pragma(this.#connection, 'freelist_count'))
    if (free < minPages) {
      const wanted = Math.min(MAX_GROWTH_PAGES, Math.max(TARGET_FREE_PAGES, Math.ceil(pages / 4)))
      // Probe first: pages that fit in the WAL but not in the file would block every checkpoint.
      const growth = [wanted, MIN_GROWTH_PAGES]
        .map((count) => count + minPages - MIN_FREE_PAGES)
        .find((count) => this.#canGrow(pages * pageBytes, (free + 2 * count) * pageBytes))
      if (growth !== undefined) {
        this.#allocate((free + growth) * pageBytes)
        this.#checkpoint()
      }
      hasRoom = growth !== undefined
    } else if ((statIfExists(`${this.#path}-wal`)?.size ?? 0) < WAL_PAGES * pageBytes) {
      this.#allocate(WAL_PAGES * pageBytes)
    }
    // Finish another process's interrupted growth.
    if ((statIfExists(this.#path)?.size ?? 0) < pages * pageBytes) this.#checkpoint()
    return hasRoom
  }

  /**
   * Frees space after a failed write. Returns a busy error if another process got in the way, in
   * which case a second failure would not prove that the space has run out.
   */
  reclaim(): Error | undefined {
    try {
      // Unlike a passive checkpoint, this reports the readers that keep the WAL from being reused.
      const [result] = this.#connection.prepare('PRAGMA wal_checkpoint(RESTART)').all()
      if (result?.['busy'] !== 0) return this.replenish() ?? new WalBusyError()
    } catch {
      // The checkpoint itself may run out of space.
    }
    return this.replenish()
  }

  /** Copies the WAL into the main file, so that the next commit can overwrite it. */
  #checkpoint(): void {
    this.#connection.prepare('PRAGMA wal_checkpoint(PASSIVE)').all()
  }

  /**
   * Tests whether a file of `length` bytes can grow by `bytes`. Only a real write accounts for
   * quotas and file size limits.
   */
  #canGrow(length: number, bytes: number): boolean {
    const path = `${this.#path}-room`
    rmSync(path, { force: true })
    const file = openSync(path, 'wx', 0o600)
    try {
      let written = 0
      while (written < bytes) {
        written += writeSync(file, Buffer.alloc(bytes - written), 0, null, length + written)
      }
      return true
    } catch {
      return false
    } finally {
      closeSync(file)
      rmSync(path, { force: true })
    }
  }

  /** Writes and frees pages in two commits. Within one, SQLite would skip writing them. */
  #allocate(bytes: number): void {
    try {
      // The filler is an expired cooldown of a lock ID that does not exist.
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
}

function asBusy(error: unknown): Error | undefined {
  if ((error as NodeJS.ErrnoException).code === 'EEXIST') return new ReserveBusyError()
  return isBusy(error) ? (error as Error) : undefined
}

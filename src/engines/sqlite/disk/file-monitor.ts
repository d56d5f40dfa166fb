import { type FSWatcher, rmSync, type Stats, statSync, watch } from 'node:fs'

/** The sidecars of an open database: the write-ahead log (WAL) and its shared-memory index. */
export function sidecarsOf(path: string): string[] {
  return [`${path}-wal`, `${path}-shm`]
}

/** Identifies a file. The number cannot be reused while the file is open. */
type Inode = Pick<Stats, 'dev' | 'ino'>

/** What happened to a lost database, as a phrase for the error message: "was replaced". */
export type Loss = string

export function statIfExists(path: string): Stats | undefined {
  try {
    return statSync(path, { throwIfNoEntry: false })
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ENOTDIR') return undefined
    throw error
  }
}

/**
 * Platforms that watch a file without opening it. Elsewhere, closing the watcher closes a
 * descriptor, which drops all of this process's POSIX locks on the file, including SQLite's.
 */
const SAFE_WATCH_PLATFORMS: readonly string[] = ['linux', 'android', 'win32']

const MISSING = 'missing'
const GONE = 'was deleted or moved'

/** The device and inode number that a path currently resolves to. */
export function readFileId(path: string): string {
  const stats = statIfExists(path)
  return stats === undefined ? MISSING : `${stats.dev}:${stats.ino}`
}

/** Checks whether a closed database is still at its path. Never throws. */
export function detectLoss(path: string, fileId: string): Loss | undefined {
  try {
    const current = readFileId(path)
    if (current === fileId) return undefined
    return current === MISSING ? GONE : 'was replaced'
  } catch {
    return undefined
  }
}

/**
 * Checks that the paths of an open database still lead to the files that were opened. Locks in an
 * unlinked file exclude no other process, and two WALs on one database corrupt it.
 */
export class FileMonitor {
  readonly #configuredPath: string
  readonly #path: string
  readonly #passesIntegrityCheck: () => boolean
  readonly #inode: Inode
  readonly #sidecars: readonly { readonly path: string; readonly inode: Inode | undefined }[]
  #size: number
  #watcher: FSWatcher | undefined

  /**
   * `path` is `configuredPath` with symlinks resolved. The integrity check reads the whole file.
   */
  constructor(configuredPath: string, path: string, passesIntegrityCheck: () => boolean) {
    const stats = statSync(path)
    this.#passesIntegrityCheck = passesIntegrityCheck
    this.#configuredPath = configuredPath
    this.#path = path
    this.#inode = stats
    this.#size = stats.size
    this.#sidecars = sidecarsOf(path).map((sidecar) => ({
      path: sidecar,
      inode: statIfExists(sidecar),
    }))
  }

  /** Checks the main file only, which is cheap enough for the hot path. Never throws. */
  checkDatabase(): Loss | undefined {
    let current: Stats | undefined
    try {
      current = statIfExists(this.#configuredPath)
    } catch {
      // An error such as EACCES does not prove a loss. The next attempt to open reports it.
      return undefined
    }
    if (current === undefined) return GONE
    if (current.ino !== this.#inode.ino || current.dev !== this.#inode.dev) return 'was replaced'
    // VACUUM also shrinks the file, but leaves it valid.
    if (current.size < this.#size && (current.size === 0 || !this.#passesIntegrityCheck())) {
      return 'was truncated'
    }
    this.#size = current.size
    return undefined
  }

  /** Checks the main file and its sidecars. Never throws. */
  checkAll(): Loss | undefined {
    const loss = this.checkDatabase()
    if (loss !== undefined) return loss
    try {
      const gone = this.#sidecars.find(({ path, inode }) => !isSameInode(statIfExists(path), inode))
      return gone && `lost its sidecar file ${JSON.stringify(gone.path)}`
    } catch {
      return undefined
    }
  }

  /** Watches the main file, if the platform allows it. */
  watch(onChange: () => void): void {
    if (!SAFE_WATCH_PLATFORMS.includes(process.platform)) return
    try {
      this.#watcher = watch(this.#path, { persistent: false }, onChange)
      this.#watcher.on('error', () => this.unwatch())
    } catch {
      // The watch limit is reached; rely on polling.
    }
  }

  unwatch(): void {
    this.#watcher?.close()
    this.#watcher = undefined
  }

  /**
   * Removes an emptied database and the sidecars of a lost one, because a new database would adopt
   * the old WAL.
   */
  removeStaleFiles(): void {
    try {
      const current = statIfExists(this.#path)
      const isOurs = isSameInode(current, this.#inode)
      if (isOurs && current?.size !== 0) return
      if (isOurs) rmSync(this.#path, { force: true })
      for (const { path, inode } of this.#sidecars) {
        if (inode !== undefined && isSameInode(statIfExists(path), inode)) {
          rmSync(path, { force: true })
        }
      }
    } catch {
      // The next attempt to open reports the problem.
    }
  }
}

function isSameInode(current: Inode | undefined, inode: Inode | undefined): boolean {
  return current?.ino === inode?.ino && current?.dev === inode?.dev
}

import { realpathSync, statfsSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Finding } from '../../core/contract/finding.ts'
import type { Binding } from './driver/binding.ts'
import { isDefaultPath } from './paths.ts'
import { isFuse, mountType } from './platform/mounts.ts'

/** The facts about a database file and its environment that findings are derived from. */
export interface ObservedFile {
  readonly path: string
  /** Both modes are `undefined` on Windows. */
  readonly fileMode: number | undefined
  readonly folderMode: number | undefined
  /** Set if the file's owner is neither the current user nor root. */
  readonly foreignOwnerUid: number | undefined
  /** The file system type, if known. */
  readonly fileSystem: string | undefined
  /** Whether this is the per-user default path. */
  readonly isDefault: boolean
  readonly freeBytes: number
  readonly blockBytes: number
  readonly sqliteVersion: string
  /** Whether wake-ups arrive through a file watcher. */
  readonly watched: boolean
}

/** SQLite preallocates one block per 4096 bytes of the WAL index; smaller blocks leave holes. */
const MIN_BLOCK_BYTES = 4096

/** With less, the WAL of a busy database soon runs out of space. */
const MIN_FREE_BYTES = 16 * 1024 * 1024

/**
 * The first patch release of each minor version in which concurrent checkpoints cannot corrupt the
 * database. Every release from `WAL_FIX_MINOR` on has the fix.
 */
const WAL_FIX_PATCHES: Readonly<Record<string, number>> = { '3.44': 6, '3.50': 7, '3.51': 3 }
const WAL_FIX_MINOR = 52

const OTHERS_MAY_WRITE = 0o002
const GROUP_MAY_WRITE = 0o020
/** In a sticky folder, other users cannot delete or replace the file. */
const STICKY = 0o1000

export function observe(binding: Binding, path: string, watched: boolean): ObservedFile {
  const folder = realpathSync(dirname(path))
  const hasModes = process.platform !== 'win32'
  const { bavail, bsize } = statfsSync(folder)
  const { uid, mode } = statSync(path)
  return {
    path,
    fileMode: hasModes ? mode : undefined,
    folderMode: hasModes ? statSync(folder).mode : undefined,
    foreignOwnerUid: uid === 0 || uid === process.getuid?.() ? undefined : uid,
    fileSystem: mountType(folder),
    isDefault: isDefaultPath(path),
    freeBytes: bavail * bsize,
    blockBytes: bsize,
    sqliteVersion: readSqliteVersion(binding),
    watched,
  }
}

function readSqliteVersion(binding: Binding): string {
  const connection = binding(':memory:')
  try {
    return String(connection.prepare('SELECT sqlite_version() AS version').get()?.['version'])
  } finally {
    connection.close()
  }
}

/** Reports what puts the engine's guarantees at risk. */
export function fileFindings(observed: ObservedFile): Finding[] {
  return [
    checkPermissions(observed),
    checkOwner(observed),
    checkFileSystem(observed),
    checkDefaultPath(observed),
    checkFreeSpace(observed),
    checkBlockSize(observed),
    checkVersion(observed),
    checkWatch(observed),
  ].filter((finding) => finding !== undefined)
}

const MOVE_FILE =
  'keep the file in a private folder. Restricting a shared folder locks out its other users, and ' +
  'moving a file in use allows two holders, so follow ' +
  'holdfast/docs/engines/sqlite.md#move-the-file-to-a-private-directory'

function checkPermissions({
  path,
  fileMode = 0,
  folderMode = 0,
}: ObservedFile): Finding | undefined {
  const folder = (folderMode & STICKY) > 0 ? 0 : folderMode
  const isWorldWritable = ((fileMode | folder) & OTHERS_MAY_WRITE) > 0
  const isGroupWritable = ((fileMode | folder) & GROUP_MAY_WRITE) > 0
  if (!isWorldWritable && !isGroupWritable) return undefined
  const [writers, who] = isWorldWritable ? [OTHERS_MAY_WRITE, 'o'] : [GROUP_MAY_WRITE, 'g']
  const remedy =
    (folder & writers) > 0
      ? MOVE_FILE
      : `run chmod ${who}-rw on the file, and on its -wal and -shm files if they exist. Those users can then acquire no lock.`
  return {
    code: 'file-rights',
    severity: isWorldWritable ? 'danger' : 'note',
    seen: `${isWorldWritable ? 'Every user' : 'The group'} may write to ${JSON.stringify(path)} or replace it.`,
    endangers: 'Users with write access can remove held locks or forge leases.',
    advice: `${isWorldWritable ? 'To prevent that' : 'Unless the group is meant to share the locks'}, ${remedy}`,
  }
}

/** Catches root using another user's file. `checkPermissions` covers files shared by a group. */
function checkOwner({ path, foreignOwnerUid, fileMode = 0 }: ObservedFile): Finding | undefined {
  if (foreignOwnerUid === undefined || (fileMode & GROUP_MAY_WRITE) > 0) return undefined
  return {
    code: 'file-owner',
    severity: 'danger',
    seen: `${JSON.stringify(path)} is owned by another user (UID ${foreignOwnerUid}).`,
    endangers: 'That user can remove held locks, forge leases or block every process.',
    advice:
      "Run as the file's owner. Another file does not share its locks, and a change of owner " +
      'locks out that user. To share the file, see holdfast/docs/engines/sqlite.md#permissions',
  }
}

/** Checks only for FUSE: network file systems are rejected when the file is opened. */
function checkFileSystem({ path, fileSystem: type }: ObservedFile): Finding | undefined {
  if (type === undefined || !isFuse(type)) return undefined
  return {
    code: 'file-system',
    severity: 'warning',
    seen: `${JSON.stringify(path)} is on a file system of type ${type}.`,
    endangers:
      'If this file system does not enforce file locks, a lock can have two holders at once.',
    advice: 'Use a path on a local disk.',
  }
}

/** The default file is per user and per container, which is easy to overlook. */
function checkDefaultPath({ path, isDefault }: ObservedFile): Finding | undefined {
  if (!isDefault) return undefined
  return {
    code: 'user-file',
    severity: 'note',
    seen: `Locks are stored in ${JSON.stringify(path)}, this user's default file.`,
    endangers:
      'Other containers and other users, including cron jobs run as root, have their own ' +
      'files and do not share these locks.',
    advice:
      'To share locks among all users of this machine, set HOLDFAST_URL=sqlite://machine. ' +
      'Containers need a server, or a file on a volume that they share.',
  }
}

function checkFreeSpace({ path, freeBytes }: ObservedFile): Finding | undefined {
  if (freeBytes >= MIN_FREE_BYTES) return undefined
  return {
    code: 'disk-space',
    severity: 'warning',
    seen: `${freeBytes} bytes are free on the disk that contains ${JSON.stringify(path)}.`,
    endangers: 'When the disk is full, new locks cannot be created. Held locks keep working.',
    advice: 'Free some space, or use a path on another disk.',
  }
}

/** The WAL index is memory-mapped, so failing to allocate a block raises SIGBUS. */
function checkBlockSize({ path, blockBytes }: ObservedFile): Finding | undefined {
  if (blockBytes >= MIN_BLOCK_BYTES) return undefined
  return {
    code: 'small-blocks',
    severity: 'warning',
    seen: `${JSON.stringify(path)} is on a file system with blocks of ${blockBytes} bytes.`,
    endangers: 'When the disk is full, the system may kill a process that uses the file (SIGBUS).',
    advice: 'Use a file system with 4096-byte blocks, the default on all but very small disks.',
  }
}

function checkVersion({ sqliteVersion }: ObservedFile): Finding | undefined {
  const [major = 0, minor = 0, patch = 0] = sqliteVersion.split('.').map(Number)
  const fixedPatch = WAL_FIX_PATCHES[`${major}.${minor}`] ?? Number.POSITIVE_INFINITY
  if (major > 3 || minor >= WAL_FIX_MINOR || patch >= fixedPatch) return undefined
  return {
    code: 'sqlite-version',
    severity: 'warning',
    seen: `SQLite is ${sqliteVersion}.`,
    endangers: 'In rare cases, concurrent WAL checkpoints can corrupt the file.',
    advice: 'Upgrade the runtime to a version with SQLite 3.51.3 or newer.',
  }
}

function checkWatch({ watched }: ObservedFile): Finding | undefined {
  if (watched) return undefined
  return {
    code: 'no-watch',
    severity: 'note',
    seen: 'File change notifications are not available to this process.',
    endangers: 'No guarantee is affected, but waiters poll every 20 ms, which uses CPU time.',
    advice: 'On Linux, raise fs.inotify.max_user_instances and max_user_watches.',
  }
}

import { realpathSync, statfsSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import type { Finding } from '../../core/contract/finding.ts'
import type { Binding } from './driver/binding.ts'
import { isDefaultPath } from './files.ts'
import { isInContainerOnly } from './platform/container.ts'
import { isFuse, mountType } from './platform/mounts.ts'

/** What can be seen of a file of locks and of what it lies on. */
export interface ObservedFile {
  readonly path: string
  /** Permission bits of the file and of its folder; `undefined` where there are none. */
  readonly fileMode: number | undefined
  readonly folderMode: number | undefined
  /** User number of the file's owner where that is neither this user nor root. */
  readonly stranger: number | undefined
  /** Type of the file system, where the system tells. */
  readonly fileSystem: string | undefined
  /** Whether nobody chose the file: each user has one. */
  readonly isDefault: boolean
  /** Whether no other container sees the file. */
  readonly isInContainerOnly: boolean
  readonly freeBytes: number
  /** The least that the file system gives a file at a time. */
  readonly blockBytes: number
  readonly sqliteVersion: string
  /** Whether the system tells a waiter that its bell was rung. */
  readonly watched: boolean
}

/** For each so many bytes of the index of its log SQLite makes sure of one block. */
const SURE_BYTES = 4096

/** Below this, the log of a busy file soon finds no room. */
const LEAST_FREE_BYTES = 16 * 1024 * 1024

/**
 * From these releases of a line on, two processes that tidy up the log at one instant cannot damage
 * the file; nor in any later line.
 */
const SOUND_RELEASES: Readonly<Record<string, number>> = { '3.44': 6, '3.50': 7, '3.51': 3 }
const SOUND_LINE = 52

const OTHERS_MAY_WRITE = 0o002
const GROUP_MAY_WRITE = 0o020
/** In such a folder, only the owner of a file may remove it. */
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
    stranger: uid === 0 || uid === process.getuid?.() ? undefined : uid,
    fileSystem: mountType(folder),
    isDefault: isDefaultPath(path),
    isInContainerOnly: isInContainerOnly(folder),
    freeBytes: bavail * bsize,
    blockBytes: bsize,
    sqliteVersion: versionOf(binding),
    watched,
  }
}

function versionOf(binding: Binding): string {
  const connection = binding(':memory:')
  try {
    return String(connection.prepare('SELECT sqlite_version() AS version').get()?.['version'])
  } finally {
    connection.close()
  }
}

/** What endangers the promises of a file. */
export function fileFindings(observed: ObservedFile): Finding[] {
  return [
    ...rights(observed),
    ...owner(observed),
    ...fileSystem(observed),
    ...reach(observed),
    ...space(observed),
    ...blocks(observed),
    ...version(observed),
    ...watch(observed),
  ]
}

function rights({ path, fileMode = 0, folderMode = 0 }: ObservedFile): Finding[] {
  const folder = (folderMode & STICKY) > 0 ? 0 : folderMode
  const isOpen = ((fileMode | folder) & OTHERS_MAY_WRITE) > 0
  const isShared = ((fileMode | folder) & GROUP_MAY_WRITE) > 0
  if (!isOpen && !isShared) return []
  return [
    {
      code: 'file-rights',
      severity: isOpen ? 'danger' : 'note',
      seen: `${isOpen ? 'Every user' : 'The group'} may write to ${JSON.stringify(path)} or replace it.`,
      endangers: 'Users who may write there can take away locks that are held, or forge leases.',
      advice: isOpen
        ? 'Allow it to this user only: chmod 600 for the file, 700 for its folder.'
        : 'Nothing, where the users of this group are to share the locks. Otherwise: chmod 600 for ' +
          'the file, 700 for its folder.',
    },
  ]
}

/** Where a group shares the file, the rights tell of it; else only root can have opened it. */
function owner({ path, stranger, fileMode = 0 }: ObservedFile): Finding[] {
  if (stranger === undefined || (fileMode & GROUP_MAY_WRITE) > 0) return []
  return [
    {
      code: 'file-owner',
      severity: 'danger',
      seen: `${JSON.stringify(path)} belongs to the user with the number ${stranger}.`,
      endangers: 'That user can take away locks that are held, forge leases, or stop everybody.',
      advice: 'Use a file in a folder of your own, or give this one to the user who uses it.',
    },
  ]
}

/** A network file system was refused when the file was opened. */
function fileSystem({ path, fileSystem: type }: ObservedFile): Finding[] {
  if (type === undefined || !isFuse(type)) return []
  return [
    {
      code: 'file-system',
      severity: 'warning',
      seen: `${JSON.stringify(path)} is on a file system of type ${type}.`,
      endangers: 'File locks that such a file system does not keep let two holders in at once.',
      advice: 'Use a path on a local disk.',
    },
  ]
}

/** Who took no URL may not know whom the locks keep out. */
function reach({ path, isDefault, isInContainerOnly: isAlone }: ObservedFile): Finding[] {
  if (!isDefault) return []
  const seen = `No engine was chosen, and the locks are in ${JSON.stringify(path)}`
  if (isAlone) {
    return [
      {
        code: 'container-file',
        severity: 'danger',
        seen: `${seen}, inside this container.`,
        endangers:
          'Other containers have a file of their own: all of them get the same lock at once.',
        advice: 'Set HOLDFAST_URL to a server, or to a file on a volume that they share.',
      },
    ]
  }
  return [
    {
      code: 'user-file',
      severity: 'note',
      seen: `${seen}, of this user.`,
      endangers: "No promise; but other users, as root's cron is one, have a file of their own.",
      advice: 'For one file of all users of this machine set HOLDFAST_URL=sqlite://machine.',
    },
  ]
}

function space({ path, freeBytes }: ObservedFile): Finding[] {
  if (freeBytes >= LEAST_FREE_BYTES) return []
  return [
    {
      code: 'disk-space',
      severity: 'warning',
      seen: `${freeBytes} bytes are free where ${JSON.stringify(path)} is.`,
      endangers: 'When the disk is full, no new locks can be made; those that are held go on.',
      advice: 'Free some space, or use a path on another disk.',
    },
  ]
}

/** The index of the log is mapped into memory, where a missing block is no error but a kill. */
function blocks({ path, blockBytes }: ObservedFile): Finding[] {
  if (blockBytes >= SURE_BYTES) return []
  return [
    {
      code: 'small-blocks',
      severity: 'warning',
      seen: `${JSON.stringify(path)} is on a file system with blocks of ${blockBytes} bytes.`,
      endangers:
        'When the disk is full, the system may kill a process that uses the file (SIGBUS).',
      advice: 'Use a path on a disk with blocks of 4096 bytes, as all but very small ones have.',
    },
  ]
}

function version({ sqliteVersion }: ObservedFile): Finding[] {
  const [major = 0, line = 0, release = 0] = sqliteVersion.split('.').map(Number)
  const soundFrom = SOUND_RELEASES[`${major}.${line}`] ?? Number.POSITIVE_INFINITY
  if (major > 3 || line >= SOUND_LINE || release >= soundFrom) return []
  return [
    {
      code: 'sqlite-version',
      severity: 'warning',
      seen: `SQLite is ${sqliteVersion}.`,
      endangers: 'In rare cases two processes that tidy up its log at one instant damage the file.',
      advice: 'Use a Node or an @photostructure/sqlite with SQLite 3.51.3 or newer.',
    },
  ]
}

function watch({ watched }: ObservedFile): Finding[] {
  if (watched) return []
  return [
    {
      code: 'no-watch',
      severity: 'note',
      seen: 'The system does not tell this process of changes to files.',
      endangers: 'No promise; waiters look every 20 ms, which costs processor time.',
      advice: 'On Linux, raise fs.inotify.max_user_instances and max_user_watches.',
    },
  ]
}

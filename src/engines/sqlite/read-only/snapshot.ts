import { existsSync, statSync } from 'node:fs'
import { dirname } from 'node:path'
import { sidecarsOf, statIfExists } from '../disk/file-monitor.ts'
import { inheritSidecarGroup } from '../disk/permissions.ts'
import {
  assertLocalFileSystem,
  assertRegularFile,
  assertSingleName,
  resolveSymlinks,
} from '../disk/preflight.ts'
import { type Binding, openImmutable, rollBack, type SqliteConnection } from '../driver/binding.ts'
import { fileError } from '../driver/errors.ts'
import { checkVersion, MIGRATIONS } from '../storage/schema.ts'

/** The checks read the mount table, which takes a child process on macOS. */
const checkedFiles = new Map<string, string>()

/**
 * Runs `read` in a read transaction on a connection of its own, without creating any file. Returns
 * `undefined` if there is no database yet.
 */
export function readSnapshot<T>(
  binding: Binding,
  configuredPath: string,
  read: (connection: SqliteConnection) => T,
): T | undefined {
  assertRegularFile(configuredPath)
  const stats = statIfExists(configuredPath)
  if (stats === undefined) return undefined
  const path = resolveSymlinks(configuredPath)
  const fileId = `${stats.dev}:${stats.ino}:${stats.nlink}`
  if (checkedFiles.get(path) !== fileId) {
    assertLocalFileSystem(configuredPath, dirname(path))
    assertSingleName(path)
    checkedFiles.set(path, fileId)
  }
  const run = (connection: SqliteConnection): T | undefined => {
    try {
      connection.exec('PRAGMA query_only = ON; BEGIN')
      const version = checkVersion(connection, path, MIGRATIONS.length)
      if (version === MIGRATIONS.length) return read(connection)
      if (version === 0) return undefined
      throw fileError('connect', `${JSON.stringify(path)} has an old format; any lock upgrades it`)
    } finally {
      // Some drivers close only at garbage collection, and an open snapshot makes the WAL grow.
      rollBack(connection)
      connection.close()
      // If the last writer had just closed the file, this read has created the sidecars again.
      inheritSidecarGroup(path, stats)
    }
  }
  const [wal = '', shm = ''] = sidecarsOf(path)
  if (existsSync(wal) && existsSync(shm)) return run(binding(path, { readOnly: true }))
  return whileUnused(path, wal, () => run(openUnused(binding, path)))
}

/** Even a read-only connection would create the sidecars, and could not remove them again. */
function openUnused(binding: Binding, path: string): SqliteConnection {
  try {
    return openImmutable(binding, path)
  } catch {
    // `node --permission` refuses URIs. This connection removes its sidecars.
    return binding(path)
  }
}

/** An immutable connection ignores the WAL and takes no lock, so it may race with a checkpoint. */
function whileUnused<T>(path: string, wal: string, read: () => T): T {
  const retry = (problem: string): Error =>
    fileError('connect', `${JSON.stringify(path)} ${problem}`, { transient: true })
  const modifiedAt = (): bigint => statSync(path, { bigint: true }).mtimeNs
  const before = modifiedAt()
  if (statIfExists(wal)?.size) throw retry('has a write-ahead log without its -shm file')
  try {
    const result = read()
    if (modifiedAt() === before) return result
  } catch (error) {
    if (modifiedAt() === before) throw error
  }
  throw retry('changed while it was being read')
}

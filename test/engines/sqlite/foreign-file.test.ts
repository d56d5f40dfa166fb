// @module-tag posix
/** Holdfast changes a file only if it is a lock file, and then keeps read-only users out. */
import {
  chmodSync,
  copyFileSync,
  existsSync,
  readdirSync,
  readFileSync,
  statSync,
  writeFileSync,
} from 'node:fs'
import { join, resolve } from 'node:path'
import { connect } from 'holdfast'
import { describe, expect, it, onTestFinished } from 'vitest'
import { Preflight } from '../../../src/engines/sqlite/disk/preflight.ts'
import { type Binding, loadBinding, pragma } from '../../../src/engines/sqlite/driver/binding.ts'
import { isKnownLockFile } from '../../../src/engines/sqlite/storage/identify.ts'
import { MIGRATIONS } from '../../../src/engines/sqlite/storage/schema.ts'
import { scratch } from './support.ts'

const ENDINGS = ['', '-wal', '-shm']
const WAL = 'PRAGMA journal_mode = WAL'
const ORDERS = 'CREATE TABLE orders (id); INSERT INTO orders VALUES (1)'
/** Exceeds the cache, so that SQLite syncs the journal and writes to the file before the commit. */
const UNCOMMITTED = 'PRAGMA cache_size = 1; BEGIN; CREATE TABLE scans AS SELECT zeroblob(100000)'
const FOREIGN = /another application's database/
const UNREADABLE = /not a SQLite database; use another path(?!.*remove)/

const filesOf = (path: string) => ENDINGS.map((ending) => path + ending).filter(existsSync)
const modesOf = (path: string) => filesOf(path).map((file) => statSync(file).mode & 0o777)

function makeReadable(path: string): void {
  for (const file of filesOf(path)) chmodSync(file, 0o644)
}

/** Leaves the files of a process that was killed after running `sql`. */
function crashAfter(sql: string, path: string, endings: readonly string[]): void {
  const connection = open(`${path}.live`, sql)
  for (const ending of endings) copyFileSync(`${path}.live${ending}`, path + ending)
  connection.close()
}

function open(path: string, sql: string) {
  const connection = loadBinding()(path)
  connection.exec(sql)
  return connection
}

/** Any reader of a WAL database writes to its `-shm` file, which holds no data. */
function stateOf(folder: string) {
  return readdirSync(folder).map((name) => ({
    name,
    mode: statSync(join(folder, name)).mode,
    content: name.endsWith('-shm') ? '' : readFileSync(join(folder, name), 'hex'),
  }))
}

describe("another application's file", () => {
  const keepOpen = (sql: string) => (path: string) => {
    const connection = open(path, sql)
    onTestFinished(() => connection.close())
  }

  const crash = (path: string) => crashAfter(`${WAL}; ${ORDERS}`, path, ENDINGS)
  const interrupt = (sql: string) => (path: string) => crashAfter(sql, path, ['', '-journal'])
  const encrypt = (path: string) => writeFileSync(path, Buffer.alloc(4096, 0xa7))

  it.each<[string, (path: string) => void, RegExp]>([
    ['has a rollback journal', (path) => open(path, ORDERS).close(), FOREIGN],
    ['is in WAL mode', (path) => open(path, `${WAL}; ${ORDERS}`).close(), FOREIGN],
    ['has only a version', (path) => open(path, 'PRAGMA user_version = 2').close(), FOREIGN],
    ['is locked', keepOpen(`${ORDERS}; BEGIN EXCLUSIVE`), FOREIGN],
    ['is being written in WAL mode', keepOpen(`${WAL}; ${ORDERS}; BEGIN IMMEDIATE`), FOREIGN],
    ['has its tables only in the WAL of a crashed process', crash, FOREIGN],
    ['has a hot journal', interrupt(`${ORDERS}; ${UNCOMMITTED}`), FOREIGN],
    ['has the hot journal of its first transaction', interrupt(UNCOMMITTED), UNREADABLE],
    ['is encrypted', encrypt, UNREADABLE],
    [
      'is encrypted, and has a hot journal',
      (path) => {
        interrupt(`${ORDERS}; ${UNCOMMITTED}`)(path)
        encrypt(path)
      },
      UNREADABLE,
    ],
    [
      'is text, beside text with the names of a journal and a WAL',
      (path) => {
        for (const ending of ['', '-journal', '-wal']) writeFileSync(path + ending, 'Some notes')
      },
      UNREADABLE,
    ],
  ])('is refused and unchanged if it %s', async (_, create, message) => {
    using files = scratch()
    create(files.path)
    makeReadable(files.path)
    const before = stateOf(files.folder)
    await expect(connect(`sqlite:${files.path}`)).rejects.toThrow(message)
    expect(stateOf(files.folder)).toEqual(before)
  })
})

it('recovers a new lock file whose first page was lost in a power failure', async () => {
  using files = scratch()
  crashAfter(`PRAGMA page_size = 1024; ${UNCOMMITTED}`, files.path, ['-journal'])
  writeFileSync(files.path, Buffer.alloc(1024))
  await using holdfast = await connect(`sqlite:${files.path}`)
  expect(await holdfast.mutex('a').run(() => 'done')).toBe('done')
})

describe('a lock file that other users can read', () => {
  async function createReadable(path: string): Promise<void> {
    await (await connect(`sqlite:${path}`)).close()
    makeReadable(path)
  }

  const withoutUris: Binding = (path, options) => loadBinding()(resolve(path), options)

  // A user who opened the -shm file meanwhile could lock it, whatever its later mode.
  it.each([
    ['accepts URIs', loadBinding()],
    ['cannot open a URI, as under --permission', withoutUris],
  ])('becomes private before it has sidecars, if the driver %s', async (_, binding) => {
    using files = scratch()
    await createReadable(files.path)
    new Preflight(files.path, binding).prepare((path) =>
      isKnownLockFile(binding, path, MIGRATIONS.length),
    )
    expect(modesOf(files.path)[0]).toBe(0o600)
    expect(existsSync(`${files.path}-shm`)).toBe(false)
  })

  it('becomes private even while another connection has locked it', async () => {
    using files = scratch()
    await createReadable(files.path)
    const other = open(files.path, 'PRAGMA locking_mode = EXCLUSIVE; BEGIN EXCLUSIVE')
    onTestFinished(() => other.close())
    await expect(connect(`sqlite:${files.path}`, { requestTimeoutMs: 300 })).rejects.toThrow()
    expect(modesOf(files.path)).toEqual([0o600, 0o600])
  })

  it('becomes private while it is in use, and keeps its leases', async () => {
    using files = scratch()
    await using first = await connect(`sqlite:${files.path}`)
    await first.mutex('a').acquire()
    makeReadable(files.path)
    await using second = await connect(`sqlite:${files.path}`)
    expect(await second.mutex('a').tryAcquire()).toBeNull()
    expect(modesOf(files.path)).toEqual([0o600, 0o600, 0o600])
  })

  it('becomes private, with small pages, if it was created empty', async () => {
    using files = scratch()
    writeFileSync(files.path, '')
    makeReadable(files.path)
    await using _holdfast = await connect(`sqlite:${files.path}`)
    expect(modesOf(files.path)).toEqual([0o600, 0o600, 0o600])
    const connection = loadBinding()(files.path)
    onTestFinished(() => connection.close())
    expect(pragma(connection, 'page_size')).toBe(1024)
  })
})

import { existsSync, renameSync, rmSync, statSync, truncateSync } from 'node:fs'
import { join } from 'node:path'
import { connect, type Holdfast } from 'holdfast'
import { describe, expect, it } from 'vitest'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { fullIf } from '../../support/repeats.ts'
import { until } from '../../support/until.ts'
import { scratch, startProcess } from './support.ts'

const TTL_MS = 120_000

/** Ways to damage the files of running processes, and the error that the lease reports. */
const faults: readonly (readonly [string, (path: string, folder: string) => void, RegExp])[] = [
  ['deleted', (path) => rmSync(path), /was deleted or moved while in use/],
  [
    'deleted with its sidecar files',
    (path) => removeAll(path),
    /was deleted or moved while in use/,
  ],
  ['deleted with its folder', (_, folder) => rmSync(folder, { recursive: true }), /was deleted/],
  ['moved away', (path) => renameSync(path, `${path}.old`), /was deleted or moved while in use/],
  ['moved away with its folder', (_, folder) => renameSync(folder, `${folder}.old`), /was deleted/],
  ['replaced by another', (path) => replace(path), /was replaced while in use/],
  ['emptied', (path) => truncateSync(path), /was (truncated|deleted or moved) while in use/],
  ['missing its -wal file', (path) => rmSync(`${path}-wal`), /lost its sidecar file ".*-wal"/],
  ['missing its -shm file', (path) => rmSync(`${path}-shm`), /lost its sidecar file ".*-shm"/],
  [
    'missing both sidecar files',
    (path) => {
      rmSync(`${path}-wal`)
      rmSync(`${path}-shm`)
    },
    /lost its sidecar file/,
  ],
]

/** One fault for each way of detecting the loss. */
const EVERY_COMMIT = ['deleted', 'replaced by another', 'emptied', 'missing its -wal file']

function removeAll(path: string): void {
  for (const ending of ['', '-wal', '-shm']) rmSync(path + ending, { force: true })
}

/** Replaces the file as `mv` would, with a database that another program created. */
function replace(path: string): void {
  const other = `${path}.other`
  const connection = loadBinding()(other)
  connection.exec('PRAGMA journal_mode = WAL')
  connection.close()
  renameSync(other, path)
}

describe.each(faults)('a file that is %s', (fault, inject, expected) => {
  const options = fullIf(!EVERY_COMMIT.includes(fault))
  it(
    'loses its leases at once, renewed or not, and continues with larger tokens',
    options,
    async () => {
      using files = scratch()
      const folder = join(files.folder, 'own')
      const path = join(folder, 'locks.db')
      const url = `sqlite:${path}`
      await using holdfast = await connect(url)
      await using other = await startProcess(path)
      await using queue = await startProcess(path)
      const still = await holdfast.mutex('still').acquire({ ttlMs: TTL_MS, renew: false })
      const kept = await holdfast.mutex('kept').acquire({ ttlMs: TTL_MS })
      const args = { lock: 'other', ttlMs: TTL_MS }
      const { fence } = await other.call<{ fence: number }>('acquire', { ...args, renew: false })
      const next = queue.call<{ fence: number; at: number }>('acquire', args)
      await until(async () => (await holdfast.inspect('other'))?.waiting === 1, {
        what: 'the waiter',
      })

      inject(path, folder)
      const { at, message, reason } = await other.call<{
        at: number
        message: string
        reason: string
      }>('lost', { lock: 'other' })
      await until(() => !still.held && !kept.held, { what: 'both leases to be lost' })
      for (const text of [message, String(still.signal.reason), String(kept.signal.reason)]) {
        expect(text).toMatch(expected)
        expect(text).toContain('locks.db')
      }
      expect(reason).toBe('refused')

      // The waiters move to the new file, but only after the holder has been notified.
      const after = await next
      expect(after.fence).toBeGreaterThan(fence)
      expect(after.at).toBeGreaterThan(at)
      const again = await holdfast.mutex('still').acquire({ ttlMs: TTL_MS, timeoutMs: 30_000 })
      expect(again.fence).toBeGreaterThan(still.fence)
      expect(await holdfast.mutex('other').tryAcquire()).toBeNull()
      await using late = await connect(url)
      expect(await late.mutex('still').tryAcquire()).toBeNull()
      await again.release()
      await late.close()
      rmSync(`${folder}.old`, { recursive: true, force: true })
      const connection = loadBinding()(path)
      expect(Object.values(connection.prepare('PRAGMA integrity_check').get() ?? {})).toEqual([
        'ok',
      ])
      connection.close()
    },
  )
})

describe('a file whose sidecar files and wake-up folder are deleted', () => {
  it('frees the locks whose holders were notified of the loss', async () => {
    using files = scratch()
    await using holder = await startProcess(files.path)
    await holder.call('acquire', { lock: 'a', ttlMs: TTL_MS, renew: false })
    for (const ending of ['-wal', '-shm', '-bells']) {
      rmSync(`${files.path}${ending}`, { recursive: true })
    }
    await using holdfast = await connect(`sqlite:${files.path}`)
    await using lease = await holdfast.mutex('a').acquire({ timeoutMs: 15_000 })
    expect(lease.held).toBe(true)
  })
})

describe('a new file that replaces a deleted one', () => {
  it('grants nothing until the holders in the old file have been notified', async () => {
    using files = scratch()
    await using holder = await startProcess(files.path)
    await holder.call('acquire', { lock: 'a', ttlMs: TTL_MS, renew: false })
    removeAll(files.path)
    const lost = holder.call<{ at: number }>('lost', { lock: 'a' })
    await using newcomer = await startProcess(files.path)
    const { at } = await newcomer.call<{ at: number }>('acquire', { lock: 'a' })
    expect((await lost).at).toBeLessThan(at)
  })

  it('does not wait indefinitely for a suspended holder', async () => {
    using files = scratch()
    await using holder = await startProcess(files.path)
    const { fence } = await holder.call<{ fence: number }>('acquire', { lock: 'a', ttlMs: TTL_MS })
    holder.child.kill('SIGSTOP')
    removeAll(files.path)
    await using newcomer = await startProcess(files.path)
    const after = await newcomer.call<{ fence: number }>('acquire', { lock: 'a' })
    expect(after.fence).toBeGreaterThan(fence)
    const lost = holder.call<{ message: string }>('lost', { lock: 'a' })
    holder.child.kill('SIGCONT')
    expect((await lost).message).toMatch(/was (deleted or moved|replaced)/)
    expect(existsSync(`${files.path}-wal`)).toBe(true)
    expect(await newcomer.call('release', { lock: 'a' })).toBe(true)
  })
})

/** Grows the database, and checkpoints the WAL into it. */
async function fill(holdfast: Holdfast, path: string): Promise<void> {
  for (let lock = 0; lock < 200; lock++) {
    await (await holdfast.mutex(`lock ${lock} ${'x'.repeat(200)}`).acquire()).release()
  }
  execute(path, 'PRAGMA wal_checkpoint(TRUNCATE)')
  await settle(holdfast)
}

/** Keeps the engine busy until it has seen the file's current size. */
async function settle(holdfast: Holdfast): Promise<void> {
  const endMs = performance.now() + 50
  while (performance.now() < endMs) await (await holdfast.mutex('settle').acquire()).release()
}

/** Runs SQL on a separate connection, as an operator would. */
function execute(path: string, sql: string): void {
  const connection = loadBinding()(path)
  connection.exec(sql)
  connection.close()
}

describe('a file that shrinks', () => {
  it('loses its leases if it is truncated, and later calls report corruption', async () => {
    using files = scratch()
    await using holdfast = await connect(`sqlite:${files.path}`, { requestTimeoutMs: 300 })
    await fill(holdfast, files.path)
    const lease = await holdfast.mutex('a').acquire({ ttlMs: TTL_MS, renew: false })
    truncateSync(files.path, 4096)
    await until(() => !lease.held, { what: 'the lease to be lost' })
    expect(String(lease.signal.reason)).toMatch(/was truncated while in use/)
    await expect(holdfast.mutex('b').acquire()).rejects.toThrow(/corrupt; stop every process/)
  })

  it('keeps its leases through a VACUUM', async () => {
    using files = scratch()
    await using holdfast = await connect(`sqlite:${files.path}`)
    await fill(holdfast, files.path)
    const lease = await holdfast.mutex('a').acquire({ ttlMs: TTL_MS, renew: false })
    const { size } = statSync(files.path)
    execute(files.path, "DELETE FROM lock WHERE name LIKE 'lock %'; VACUUM")
    execute(files.path, 'PRAGMA wal_checkpoint(TRUNCATE)')
    expect(statSync(files.path).size).toBeLessThan(size)
    await settle(holdfast)
    expect(lease.held).toBe(true)
    expect(await lease.release()).toBe(true)
  })
})

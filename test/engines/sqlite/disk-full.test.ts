import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { queueEntry } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { type Binding, loadBinding, prepare } from '../../../src/engines/sqlite/driver/binding.ts'
import { connectSqlite } from '../../../src/engines/sqlite/index.ts'
import { mountSmall } from '../../support/servers/small-disk.ts'
import { limitFiles, Machine, type Process, scratch, startProcess } from './support.ts'

/*
 * A file size limit simulates a full disk for one process. It needs no mount privileges, takes
 * effect immediately, and makes the same SQLite writes fail.
 */

const names = Array.from({ length: 10 }, (_, index) => `job:${index}`)

async function failuresOf(process: Process, command: string): Promise<string[]> {
  const results = names.map(async (lock) => {
    try {
      await process.call(command, { lock, ttlMs: 600_000, timeoutMs: 0 })
      return undefined
    } catch (error) {
      return `${(error as { code?: string }).code} ${(error as Error).message}`
    }
  })
  return (await Promise.all(results)).filter((each) => each !== undefined)
}

/** Keeps a read transaction open, as a process that is descheduled during a poll does. */
function startReading(path: string) {
  const connection = loadBinding()(path)
  connection.exec('BEGIN; SELECT count(*) FROM lock')
  return { stop: () => connection.exec('COMMIT'), [Symbol.dispose]: () => connection.close() }
}

describe('a completely full disk', () => {
  it('rejects an acquire that cannot be stored, and reports the cause', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    await using other = await startProcess(files.path)
    for (const lock of names) await one.call('turns', { lock, times: 2 })
    limitFiles(one.child, 1)
    const refused = await failuresOf(one, 'acquire')
    expect(refused).toHaveLength(names.length)
    for (const message of refused) expect(message).toMatch(/^HOLDFAST_ENGINE_FAILED .*full/)
    expect(await failuresOf(other, 'acquire')).toEqual([])
    for (const lock of names) await other.call('release', { lock })
    limitFiles(one.child)
    expect(await failuresOf(one, 'acquire')).toEqual([])
  })

  it('rejects a release that cannot be stored', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    for (const lock of names) await one.call('turns', { lock, times: 2 })
    expect(await failuresOf(one, 'acquire')).toEqual([])
    limitFiles(one.child, 1)
    const refused = await failuresOf(one, 'release')
    expect(refused).toHaveLength(names.length)
    for (const message of refused) expect(message).toMatch(/full/)
  })
})

describe('a disk with no space beyond what the database has allocated', () => {
  it('keeps and hands off existing locks, and eventually rejects new ones', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    await using other = await startProcess(files.path)
    const { fence } = await one.call<{ fence: number }>('acquire', { lock: 'held', ttlMs: 600_000 })
    await one.call('turns', { lock: 'known', times: 2 })
    for (const { child } of [one, other]) limitFiles(child, statSync(`${files.path}-wal`).size)
    const waiting = other.call<{ fence: number }>('acquire', { lock: 'held', timeoutMs: 120_000 })
    // Several times more than the WAL can hold.
    await one.call('turns', { lock: 'known', times: 400 })
    await expect(one.call('newLocks', { times: 3_000 })).rejects.toThrow(/the disk is full/)
    await one.call('turns', { lock: 'known', times: 400 })
    await one.call('renew', { lock: 'held' })
    expect(await one.call('release', { lock: 'held' })).toBe(true)
    expect((await waiting).fence).toBeGreaterThan(fence)
    expect(await other.call('release', { lock: 'held' })).toBe(true)
  })

  it.each(['turns', 'connects'])(
    'waits for a slow reader that keeps the WAL from being reused: %s',
    async (command) => {
      using files = scratch()
      await using one = await startProcess(files.path)
      await one.call('turns', { lock: 'known', times: 2 })
      limitFiles(one.child, statSync(`${files.path}-wal`).size)
      using reader = startReading(files.path)
      const calls = one.call(command, { lock: 'known', times: 100 })
      expect(await Promise.race([calls, sleep(500, 'still waiting')])).toBe('still waiting')
      reader.stop()
      await calls
    },
  )

  it('rejects a new lock without waiting for a reader, which would delay renewals', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    await one.call('turns', { lock: 'known', times: 2 })
    limitFiles(one.child, statSync(`${files.path}-wal`).size)
    await expect(one.call('newLocks', { times: 3_000 })).rejects.toThrow(/the disk is full/)
    using _reader = startReading(files.path)
    await one.call('turns', { lock: 'known', times: 1 })
    // Larger than whatever the last refused lock left free.
    const large = { lock: 'new'.padEnd(1_000), about: 'x'.repeat(12_000), times: 1 }
    await expect(one.call('requests', large)).rejects.toThrow(/no space is left for more locks/)
  })

  it('runs a renewal that fits instead of waiting for a reader with a larger call', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    await one.call('turns', { lock: 'known', times: 2 })
    const connection = loadBinding()(files.path)
    connection.exec('PRAGMA wal_checkpoint(TRUNCATE)')
    connection.close()
    using _reader = startReading(files.path)
    limitFiles(one.child, 16_000)
    expect(await one.call('renewBehindLargeAcquire', { lock: 'known', bytes: 20_000 })).toEqual({
      error: { transient: true, outcome: 'none' },
      renewal: 'held',
    })
  })

  it('names both causes if the reader outlasts the command timeout', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    await one.call('turns', { lock: 'known', times: 2 })
    limitFiles(one.child, statSync(`${files.path}-wal`).size)
    using reader = startReading(files.path)
    await expect(one.call('requests', { lock: 'known', times: 100 })).rejects.toThrow(
      /stayed locked by other processes.*the disk is full/,
    )
    reader.stop()
    await one.call('turns', { lock: 'another', times: 100 })
  })
})

it('lets new processes connect to a full disk while another process has the file open', {
  tags: ['root'],
}, async () => {
  using files = scratch()
  const folder = join(files.folder, 'full')
  using _small = mountSmall(folder, 2048)
  const path = join(folder, 'locks.db')
  await using holder = await startProcess(path)
  await holder.call('turns', { lock: 'known', times: 2 })
  await holder.call('acquire', { lock: 'held', ttlMs: 60_000 })
  for (const size of ['64k', '1k']) {
    spawnSync('dd', ['if=/dev/zero', `of=${join(folder, `filler-${size}`)}`, `bs=${size}`])
  }
  // Each connection writes to the WAL.
  for (let count = 0; count < 50; count++) await (await connectSqlite(path)).close()
  await using late = await startProcess(path)
  await late.call('turns', { lock: 'known', times: 20 })
  const waiting = late.call<{ fence: number }>('acquire', { lock: 'held', timeoutMs: 30_000 })
  await late.call('turns', { lock: 'known', times: 20 })
  expect(await holder.call('release', { lock: 'held' })).toBe(true)
  expect((await waiting).fence).toBeGreaterThan(0)
})

it('does not report a full disk if a busy database delays reserving space', async () => {
  using files = scratch()
  const open = loadBinding()
  let times = 0
  const binding: Binding = (path) => {
    const connection = open(path)
    return {
      exec: (sql) => connection.exec(sql),
      close: () => connection.close(),
      prepare(sql) {
        // Only the statement that reserves space inserts this row.
        if (!sql.includes('VALUES (0, 0, 0, 0, 0, ?,') || times++ >= 5)
          return connection.prepare(sql)
        throw Object.assign(new Error('database is locked'), { errcode: 5 })
      },
    }
  }
  const engine = new Machine().engine(files.path, { binding })
  try {
    expect((await engine.acquire({ ...queueEntry('x'), wait: false })).state).toBe('held')
    expect(times).toBeGreaterThan(5)
  } finally {
    await engine.close()
  }
})

it('runs a RETURNING statement to completion, so that its result is committed', () => {
  const calls: string[] = []
  const rows = [{ fence: 1 }]
  const statement = {
    run: () => calls.push('run'),
    setReturnArrays: () => undefined,
    get: () => void calls.push('get'),
    all: () => {
      calls.push('all')
      return rows
    },
  }
  const connection = { exec: () => undefined, prepare: () => statement, close: () => undefined }
  expect(prepare(connection, 'DELETE FROM lock RETURNING fence').get()).toBe(rows[0])
  expect(calls).toEqual(['all'])
})

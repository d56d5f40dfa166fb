import { spawnSync } from 'node:child_process'
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { queueEntry } from 'holdfast/testing'
import { describe, expect, it } from 'vitest'
import { type Binding, loadBinding, prepare } from '../../../src/engines/sqlite/driver/binding.ts'
import { connectSqlite } from '../../../src/engines/sqlite/index.ts'
import { mountSmall } from '../../support/small-disk.ts'
import { limitFiles, Machine, type Process, scratch, startProcess } from './support.ts'

/*
 * A limit on the length of files is a full disk for one process: it needs no right to mount, and it
 * comes and goes at once. SQLite finds no room in the same places.
 */

const names = Array.from({ length: 10 }, (_, index) => `job:${index}`)

async function refusals(process: Process, command: string): Promise<string[]> {
  const told = names.map(async (lock) => {
    try {
      await process.call(command, { lock, ttlMs: 600_000, timeoutMs: 0 })
      return undefined
    } catch (error) {
      return `${(error as { code?: string }).code} ${(error as Error).message}`
    }
  })
  return (await Promise.all(told)).filter((each) => each !== undefined)
}

describe('a disk without any room', () => {
  it('grants nothing that is not in the file, and tells so', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    await using other = await startProcess(files.path)
    for (const lock of names) await one.call('turns', { lock, times: 2 })
    limitFiles(one.child, 1)
    const refused = await refusals(one, 'acquire')
    expect(refused).toHaveLength(names.length)
    for (const told of refused) expect(told).toMatch(/^HOLDFAST_ENGINE_FAILED .*full/)
    expect(await refusals(other, 'acquire')).toEqual([])
    for (const lock of names) await other.call('release', { lock })
    limitFiles(one.child)
    expect(await refusals(one, 'acquire')).toEqual([])
  })

  it('ends no lease by a release that it cannot keep', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    for (const lock of names) await one.call('turns', { lock, times: 2 })
    expect(await refusals(one, 'acquire')).toEqual([])
    limitFiles(one.child, 1)
    const refused = await refusals(one, 'release')
    expect(refused).toHaveLength(names.length)
    for (const told of refused) expect(told).toMatch(/full/)
  })
})

describe('a disk that is full but for what the file has', () => {
  it('keeps and hands over what is held, and refuses new locks in the end', async () => {
    using files = scratch()
    await using one = await startProcess(files.path)
    await using other = await startProcess(files.path)
    const { fence } = await one.call<{ fence: number }>('acquire', { lock: 'held', ttlMs: 2_000 })
    await one.call('turns', { lock: 'known', times: 2 })
    for (const { child } of [one, other]) limitFiles(child, statSync(`${files.path}-wal`).size)
    const waiting = other.call<{ fence: number }>('acquire', { lock: 'held', timeoutMs: 120_000 })
    // More than the log has room for, several times.
    await one.call('turns', { lock: 'known', times: 400 })
    await expect(one.call('newLocks', { times: 3_000 })).rejects.toThrow(/the disk is full/)
    await one.call('turns', { lock: 'known', times: 400 })
    expect(await one.call('release', { lock: 'held' })).toBe(true)
    expect((await waiting).fence).toBeGreaterThan(fence)
    expect(await other.call('release', { lock: 'held' })).toBe(true)
  })
})

it('lets others in who come late, as long as somebody is in the file', {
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
  // Each of them leaves something in the log.
  for (let come = 0; come < 50; come++) await (await connectSqlite(path)).close()
  await using late = await startProcess(path)
  await late.call('turns', { lock: 'known', times: 20 })
  const waiting = late.call<{ fence: number }>('acquire', { lock: 'held', timeoutMs: 30_000 })
  await late.call('turns', { lock: 'known', times: 20 })
  expect(await holder.call('release', { lock: 'held' })).toBe(true)
  expect((await waiting).fence).toBeGreaterThan(0)
})

it('is not said while other processes keep this one from making room', async () => {
  using files = scratch()
  const open = loadBinding()
  let times = 0
  const binding: Binding = (path) => {
    const connection = open(path)
    return {
      exec: (sql) => connection.exec(sql),
      close: () => connection.close(),
      prepare(sql) {
        // What makes room, and nothing else, puts this in by itself.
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

it('takes the answer of a change only together with its commit', () => {
  const asked: string[] = []
  const rows = [{ fence: 1 }]
  const statement = {
    run: () => asked.push('run'),
    get: () => void asked.push('get'),
    all: () => {
      asked.push('all')
      return rows
    },
  }
  const connection = { exec: () => undefined, prepare: () => statement, close: () => undefined }
  expect(prepare(connection, 'DELETE FROM lock RETURNING fence').get()).toBe(rows[0])
  expect(asked).toEqual(['all'])
})

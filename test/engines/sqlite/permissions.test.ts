import { chmodSync, chownSync, readdirSync, statSync } from 'node:fs'
import { join } from 'node:path'
import { describe, expect, it } from 'vitest'
import { scratch, startProcess, type User } from './support.ts'

const GROUP = 57_777
const ada: User = { uid: 57_001, groups: [GROUP] }
const bob: User = { uid: 57_002, groups: [GROUP] }

const permissionsOf = (path: string) => {
  const { mode, uid, gid } = statSync(path)
  return `${(mode & 0o777).toString(8)} ${uid}:${gid}`
}

/** Creates a lock database as Ada. */
async function createDatabase(path: string): Promise<void> {
  await using owner = await startProcess(path, ada)
  await owner.call('close')
  await owner.ended()
}

/** Hands a lock from `first` to `second`, and returns the permissions of the sidecar files. */
async function handOver(path: string, first: User | undefined, second: User | undefined) {
  await using holder = await startProcess(path, first)
  await using waiter = await startProcess(path, second)
  const { fence } = await holder.call<{ fence: number }>('acquire', { lock: 'a', ttlMs: 60_000 })
  const waiting = waiter.call<{ fence: number }>('acquire', { lock: 'a', timeoutMs: 20_000 })
  await holder.call('acquire', { lock: 'other' })
  expect(await holder.call('release', { lock: 'a' })).toBe(true)
  expect((await waiting).fence).toBeGreaterThan(fence)
  return ['-bells', '-wal', '-shm'].map((ending) => permissionsOf(path + ending))
}

describe('a file shared by several users', { tags: ['root'] }, () => {
  it('works for its owner even if root opened it first', async () => {
    using files = scratch()
    chownSync(files.folder, ada.uid, ada.uid)
    await createDatabase(files.path)
    const own = `${ada.uid}:${ada.uid}`
    const permissions = [`700 ${own}`, `600 ${own}`, `600 ${own}`]
    expect(await handOver(files.path, undefined, ada)).toEqual(permissions)
    expect(await handOver(files.path, ada, undefined)).toEqual(permissions)
  })

  it.each(['770', '2770'])('works for its group in a folder with mode %s', async (mode) => {
    using files = scratch()
    chownSync(files.folder, ada.uid, GROUP)
    chmodSync(files.folder, Number.parseInt(mode, 8))
    await createDatabase(files.path)
    chownSync(files.path, ada.uid, GROUP)
    chmodSync(files.path, 0o660)
    const own = `${ada.uid}:${GROUP}`
    const permissions = [`770 ${own}`, `660 ${own}`, `660 ${own}`]
    expect(await handOver(files.path, ada, bob)).toEqual(permissions)
    expect(await handOver(files.path, bob, ada)).toEqual(permissions)
  })

  it('grants no access to a group that the user is not a member of', async () => {
    using files = scratch()
    chownSync(files.folder, ada.uid, ada.uid)
    await createDatabase(files.path)
    chownSync(files.path, ada.uid, GROUP)
    chmodSync(files.path, 0o660)
    await using again = await startProcess(files.path, { ...ada, groups: [] })
    await again.call('acquire', { lock: 'a' })
    expect(permissionsOf(`${files.path}-bells`)).toBe(`700 ${ada.uid}:${ada.uid}`)
  })

  it('does not skip a waiter whose wake-up file is not writable', async () => {
    using files = scratch()
    chownSync(files.folder, ada.uid, GROUP)
    chmodSync(files.folder, 0o770)
    const wakeFolder = `${files.path}-bells`
    await using holder = await startProcess(files.path, ada)
    const others = readdirSync(wakeFolder)
    await using waiter = await startProcess(files.path)
    const [wakeFile = ''] = readdirSync(wakeFolder).filter((name) => !others.includes(name))
    await using rival = await startProcess(files.path, ada)
    await holder.call('acquire', { lock: 'a', ttlMs: 60_000 })
    const waiting = waiter.call('acquire', { lock: 'a', timeoutMs: 20_000 })
    await waiter.call('acquire', { lock: 'other' })
    // This happens if the database's permissions change while processes use it.
    chownSync(join(wakeFolder, wakeFile), 0, 0)
    const behind = rival.call('acquire', { lock: 'a', timeoutMs: 20_000 })
    await rival.call('acquire', { lock: 'yet another' })
    await holder.call('release', { lock: 'a' })
    expect(await Promise.race([waiting.then(() => 'first'), behind.then(() => 'second')])).toBe(
      'first',
    )
  })
})

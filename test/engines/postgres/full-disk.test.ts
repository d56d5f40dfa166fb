import { chmodSync, chownSync, mkdtempSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect, EngineError } from 'holdfast'
import pg from 'pg'
import { expect, it } from 'vitest'
import { startPostgres } from '../../support/servers/postgres.ts'
import { reaper } from '../../support/servers/reaper.ts'
import { mountSmall } from '../../support/servers/small-disk.ts'
import { expectMarkerWithoutRoom } from '../records/support.ts'

it('on a full disk, keeps leases, rejects new locks with the cause, and recovers afterwards', {
  tags: ['root', 'postgresql'],
}, async () => {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-full-'))
  reaper.watchFolder(folder)
  // The server runs as another user.
  chmodSync(folder, 0o755)
  const tablespace = join(folder, 'tables')
  using _small = mountSmall(tablespace, 4096)
  await using server = await startPostgres()
  const { uid, gid } = statSync(server.data)
  chownSync(tablespace, uid, gid)
  // The WAL stays on another disk, because a full WAL disk crashes the server.
  const client = new pg.Client(server.url)
  await client.connect()
  await client.query(`CREATE TABLESPACE small LOCATION '${tablespace}'`)
  await client.query("ALTER ROLE holdfast SET default_tablespace = 'small'")
  await client.end()

  const holdfast = await connect(server.url, { ttlMs: 3000, requestTimeoutMs: 500 })
  const lease = await holdfast.mutex('held').acquire()
  await holdfast.once('allocates a page', () => 1, { ttlMs: 60_000 })
  const filler = join(tablespace, 'filler')
  // Fill the disk with files of decreasing size.
  for (let kib = 4096; kib >= 4; kib /= 2) {
    try {
      writeFileSync(`${filler}${kib}`, new Uint8Array(kib * 1024))
    } catch {
      rmSync(`${filler}${kib}`, { force: true })
    }
  }
  await expectMarkerWithoutRoom(server.url, /disk is full/)
  let refused: unknown
  const taken: string[] = []
  for (let at = 0; refused === undefined && at < 5000; at++) {
    const name = `${'a long name '.repeat(15)}${at}`
    const one = await holdfast
      .mutex(name)
      .acquire({ timeoutMs: 0 })
      .catch((error: unknown) => {
        refused = error
      })
    if (one) taken.push(name)
    await one?.release()
  }
  expect(refused).toBeInstanceOf(EngineError)
  expect((refused as Error).message).toContain("the server's disk is full")
  await lease.renew()
  expect(lease.held).toBe(true)
  expect(await holdfast.mutex('held').tryAcquire()).toBeNull()
  expect(await lease.release()).toBe(true)

  for (let kib = 4096; kib >= 4; kib /= 2) rmSync(`${filler}${kib}`, { force: true })
  for (const name of ['held', taken[0] ?? '', 'a new one']) {
    expect(await holdfast.mutex(name).run(({ held }) => held, { timeoutMs: 0 })).toBe(true)
  }
  await holdfast.close()
})

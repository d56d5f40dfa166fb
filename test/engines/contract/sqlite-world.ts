import { existsSync } from 'node:fs'
import { mkdtemp, rm } from 'node:fs/promises'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Engine } from 'holdfast'
import { connectSqlite } from 'holdfast/sqlite'
import type { ContractEnvironment } from 'holdfast/testing'
import { temporaryFolder } from '../../../scripts/servers/reaper.mjs'
import { machineClock } from '../../../src/system/clock.ts'
import { loseReply, withLostReplies } from '../../support/faults/lost-replies.ts'
import { realTime } from './real-time.ts'

/**
 * Each test creates and closes a database, and on a disk its `fsync` calls block the other tests.
 * The contract does not test durability, so the files are kept in memory if possible.
 */
const parent = temporaryFolder('holdfast-sqlite-', existsSync('/dev/shm') ? '/dev/shm' : tmpdir())

/** The tests run concurrently, and their synchronous writes count towards each other's timeouts. */
const TIMEOUTS = { commandTimeoutMs: 30_000 }

/** Engines on one file, in real time, each with its own connection and wake-up file. */
export async function sqliteWorld(): Promise<ContractEnvironment> {
  const folder = await mkdtemp(join(parent, 'test-'))
  const engines: Engine[] = []
  return {
    ...realTime(machineClock),
    async engine() {
      const engine = withLostReplies(await connectSqlite(join(folder, 'locks.db'), TIMEOUTS))
      engines.push(engine)
      return engine
    },
    loseReply,
    async stop() {
      for (const engine of engines) await engine.close()
      await rm(folder, { recursive: true, force: true })
    },
  }
}

import { queueEntry } from 'holdfast/testing'
import { expect, it } from 'vitest'
import type { QueueEntry } from '../../../src/core/contract/engine.ts'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { APPLICATION_ID, MIGRATIONS } from '../../../src/engines/sqlite/storage/schema.ts'
import { Machine, scratch } from './support.ts'

const SECOND_VERSION = 2

/** Writes a version 2 file, which stores holders and waiters in one table. */
function writeSecondVersion(
  path: string,
  machine: Machine,
  stored: readonly { held: boolean; entry: QueueEntry; fence: number }[],
): void {
  const connection = loadBinding()(path)
  connection.exec('PRAGMA journal_mode = WAL')
  for (const migration of MIGRATIONS.slice(0, SECOND_VERSION)) connection.exec(migration)
  connection.exec(
    `PRAGMA application_id = ${APPLICATION_ID}; PRAGMA user_version = ${SECOND_VERSION}`,
  )
  connection
    .prepare('UPDATE meta SET version = ?, boot = ?, seen_us = ?')
    .run(SECOND_VERSION, machine.boot, machine.monotonicUs())
  const names = [...new Set(stored.map((item) => item.entry.name))]
  const endsUs = machine.monotonicUs() + 60_000_000
  stored.forEach(({ held, entry: { identity, name, permits, about }, fence }, at) => {
    const row = [names.indexOf(name) + 1, identity, held ? 1 : 0, 1, permits, endsUs, at, at, fence]
    connection
      .prepare('INSERT INTO place VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, 0, 10000000, 0, 0, ?)')
      .run(...row, about)
  })
  for (const name of names) {
    const there = stored.filter((item) => item.entry.name === name)
    const holders = there.filter(({ held }) => held)
    const { kind, capacity } = there[0]?.entry.shape ?? { kind: 'mutex', capacity: 1 }
    const fence = Math.max(...there.map((item) => item.fence))
    const taken = holders.reduce((sum, holder) => sum + holder.entry.permits, 0)
    const row = [names.indexOf(name) + 1, name, kind, capacity, fence, 9, 9, taken]
    connection
      .prepare('INSERT INTO lock VALUES (?, ?, ?, ?, ?, ?, ?, ?, ?, ?, 0)')
      .run(...row, there.length - holders.length, endsUs)
  }
  connection.close()
}

it.each(['first boot', ''])('keeps the entries of version 2, with boot ID %j', async (boot) => {
  using files = scratch()
  const machine = new Machine()
  machine.boot = boot
  const semaphore = { kind: 'semaphore', capacity: 3 } as const
  const [holder, waiter] = [queueEntry('mutex'), queueEntry('mutex')]
  const pair = queueEntry('semaphore', { shape: semaphore, permits: 2 })
  const third = queueEntry('semaphore', { shape: semaphore })
  writeSecondVersion(files.path, machine, [
    { held: true, entry: holder, fence: 70 },
    { held: false, entry: waiter, fence: 0 },
    { held: true, entry: pair, fence: 80 },
    { held: true, entry: third, fence: 81 },
  ])
  const engine = machine.engine(files.path)
  try {
    const statuses = await engine.renew([holder, pair, third, waiter])
    expect(statuses).toMatchObject([
      { state: 'held', fence: 70 },
      { state: 'held', fence: 80 },
      { state: 'held', fence: 81 },
      { state: 'waiting', ahead: 0, occupant: { identity: holder.identity } },
    ])
    expect((await engine.inspect('semaphore'))?.holders).toMatchObject([
      { identity: pair.identity, permits: 2 },
      { identity: third.identity, permits: 1 },
    ])
    expect(await engine.release(holder)).toBe(true)
    expect((await engine.renew([waiter]))[0]).toMatchObject({ state: 'held' })
    expect(await engine.release(third)).toBe(true)
    const next = queueEntry('semaphore', { shape: semaphore })
    expect((await engine.acquire({ ...next, wait: false })).state).toBe('held')
  } finally {
    await engine.close()
  }
})

it('keeps leases stored without a capacity when callers use a different capacity', async () => {
  using files = scratch()
  const machine = new Machine()
  const of = (name: string, capacity: number) =>
    queueEntry(name, { shape: { kind: 'semaphore', capacity } })
  const engine = machine.engine(files.path)
  try {
    const [single, pair] = [of('one', 1), of('two', 2)]
    for (const each of [single, pair]) await engine.acquire({ ...each, wait: false })
    const connection = loadBinding()(files.path)
    for (const table of ['lock', 'holder']) {
      expect(connection.prepare(`SELECT about FROM ${table} WHERE about <> ''`).all()).toHaveLength(
        1,
      )
      connection.exec(`UPDATE ${table} SET about = ''`)
    }
    const acquire = async (name: string, capacity: number) =>
      await engine.acquire({ ...of(name, capacity), wait: false }).then(
        ({ state }) => state,
        (error: Error) => error.name,
      )
    expect([await acquire('two', 3), await acquire('two', 3)]).toEqual(['held', 'held'])
    expect([await acquire('one', 2), await acquire('two', 1)]).toEqual(['ShapeError', 'ShapeError'])
    expect(await engine.renew([single, pair])).toMatchObject([{ state: 'held' }, { state: 'held' }])
    // The rows as an earlier version reads them.
    expect(connection.prepare('SELECT capacity, taken FROM lock ORDER BY name').all()).toEqual([
      { capacity: 1, taken: 1 },
      { capacity: 2, taken: 3 },
    ])
    connection.close()
    expect(await engine.release(single)).toBe(true)
    expect([await acquire('one', 2), await acquire('one', 2)]).toEqual(['held', 'held'])
  } finally {
    await engine.close()
  }
})

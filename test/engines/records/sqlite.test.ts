import { statSync } from 'node:fs'
import type { Engine } from 'holdfast'
import { expect, it, onTestFinished } from 'vitest'
import {
  type Binding,
  loadBinding,
  pragma,
  type SqliteConnection,
} from '../../../src/engines/sqlite/driver/binding.ts'
import { acquire, queueEntry } from '../../../src/testing/contract/steps.ts'
import { limitFiles, Machine, scratch, startProcess } from '../sqlite/support.ts'
import { onceAcrossProcesses, RECORD, read, store, storedCopies } from './support.ts'

function newPath(): string {
  const files = scratch()
  onTestFinished(() => files[Symbol.dispose]())
  return files.path
}

/** Also returns the engine's own connection. */
async function openFile(machine: Machine, path: string): Promise<[Engine, SqliteConnection]> {
  const connections: SqliteConnection[] = []
  const binding: Binding = (file) => {
    connections.unshift(loadBinding()(file))
    return connections[0] as SqliteConnection
  }
  const engine = machine.engine(path, { binding })
  onTestFinished(() => engine.close())
  await engine.open()
  return [engine, connections[0] as SqliteConnection]
}

onceAcrossProcesses(() => `sqlite:${newPath()}`)

it('keeps records through a reboot, counts the downtime and sweeps expired ones', async () => {
  const [path, rebooted] = [newPath(), new Machine()]
  const [before] = await openFile(new Machine(), path)
  await store(before, 'long')
  await store(before, 'short', 60_000)
  await before.close()
  rebooted.boot = 'second boot'
  rebooted.wallOffsetMs += 60_000
  const [after, connection] = await openFile(rebooted, path)
  expect([await read(after, 'long'), await read(after, 'short')]).toEqual([RECORD.value, null])
  await store(after, 'new')
  const rows = connection.prepare('SELECT name FROM record ORDER BY name').all()
  expect(rows.map(({ name }) => name)).toEqual(['long', 'new'])
})

it('syncs only the commit of a record, and keeps the released schema version', async () => {
  const [engine, connection] = await openFile(new Machine(), newPath())
  const entry = queueEntry('a')
  await acquire(engine, entry)
  await engine.records?.write(entry, RECORD)
  const modes = [pragma(connection, 'synchronous')]
  await engine.release(entry)
  // 2 is FULL, and 1 is NORMAL.
  expect([...modes, pragma(connection, 'synchronous')]).toEqual([2, 1])
  expect(pragma(connection, 'user_version')).toBe(3)
})

it('records the completion if the disk has no room for the result', {
  tags: ['linux'],
}, async () => {
  const path = newPath()
  await using full = await startProcess(path)
  await using other = await startProcess(path)
  await full.call('once', { lock: 'small', bytes: 1 })
  limitFiles(full.child, statSync(`${path}-wal`).size)
  for (const each of [full, other]) {
    await expect(each.call('once', { lock: 'large', bytes: 1_000_000 })).rejects.toThrow(
      /the disk is full.*does not run again/,
    )
  }
  await full.call('turns', { lock: 'small', times: 400 })
})

storedCopies(async () => {
  const path = newPath()
  const query = (sql: string) => {
    const connection = loadBinding()(path)
    onTestFinished(() => connection.close())
    return connection.prepare(sql).all()
  }
  const backlog = `WITH RECURSIVE series (n) AS (SELECT 1 UNION SELECT n + 1 FROM series LIMIT 5000)
    INSERT INTO record SELECT 'result', n, '', 1, n, '{}' FROM series`
  return {
    url: `sqlite:${path}`,
    copies: async () => query("SELECT 1 FROM record WHERE value LIKE '%secret%'").length,
    addBacklog: async () => query(backlog),
  }
})

import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { expect, it, onTestFinished } from 'vitest'
import { type Binding, loadBinding } from '../driver/binding.ts'
import { connectSqlite } from '../index.ts'
import { readSnapshot } from './snapshot.ts'

const binding = loadBinding()

async function openWriter() {
  const folder = mkdtempSync(join(tmpdir(), 'holdfast-snapshot-'))
  onTestFinished(() => rmSync(folder, { recursive: true, force: true }))
  const path = join(folder, 'locks.db')
  const engine = await connectSqlite(path)
  onTestFinished(() => engine.close())
  return { path, engine }
}

it('does not block checkpoints if the driver closes only at garbage collection', async () => {
  const { path } = await openWriter()
  const closingLate: Binding = (...args) => {
    const connection = binding(...args)
    return {
      exec: (sql) => connection.exec(sql),
      prepare: (sql) => connection.prepare(sql),
      close: () => onTestFinished(() => connection.close()),
    }
  }
  expect(readSnapshot(closingLate, path, () => 'read')).toBe('read')
  const other = binding(path)
  const checkpoint = other.prepare('PRAGMA wal_checkpoint(TRUNCATE)').get()
  other.close()
  expect(checkpoint).toMatchObject({ busy: 0 })
})

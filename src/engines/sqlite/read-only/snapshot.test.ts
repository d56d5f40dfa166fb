import { existsSync, linkSync, mkdtempSync, rmSync } from 'node:fs'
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
  return path
}

it('does not block checkpoints if the driver closes only at garbage collection', async () => {
  const path = await openWriter()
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

it('refuses a second name of the file, which would hide the locks in its WAL', async () => {
  const path = await openWriter()
  expect(readSnapshot(binding, path, () => 'read')).toBe('read')
  linkSync(path, `${path}.link`)
  for (const name of [path, `${path}.link`]) {
    expect(() => readSnapshot(binding, name, () => 'read')).toThrow('has hard links')
  }
})

it('accepts and keeps the temporary name of a new file', async () => {
  const path = await openWriter()
  linkSync(path, `${path}-0123456789ab`)
  expect(readSnapshot(binding, path, () => 'read')).toBe('read')
  expect(existsSync(`${path}-0123456789ab`)).toBe(true)
})

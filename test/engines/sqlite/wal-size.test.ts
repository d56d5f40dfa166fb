import { statSync } from 'node:fs'
import { connect } from 'holdfast'
import { expect, it } from 'vitest'
import { loadBinding } from '../../../src/engines/sqlite/driver/binding.ts'
import { scratch } from './support.ts'

const LIMIT_BYTES = 16 * 1024 * 1024

it('shrinks the WAL after a long read, but keeps the space that it uses otherwise', async () => {
  using files = scratch()
  await using holdfast = await connect(`sqlite:${files.path}`)
  const walBytes = (): number => statSync(`${files.path}-wal`).size
  const use = async (times: number): Promise<void> => {
    for (let i = 0; i < times; i++) await holdfast.semaphore('a', { capacity: 2 }).run(() => {})
  }
  const store = async (from: number, to: number): Promise<void> => {
    for (let i = from; i < to; i++) await holdfast.once(`key:${i}`, () => 'x'.repeat(1_000_000))
  }
  const lease = await holdfast.mutex('held', { ttlMs: 60_000 }).acquire()
  await store(0, 6)
  await use(10)
  expect(walBytes()).toBeGreaterThan(1_000_000)
  expect(walBytes()).toBeLessThan(LIMIT_BYTES)

  const reader = loadBinding()(files.path)
  try {
    reader.exec('BEGIN')
    reader.prepare('SELECT count(*) FROM lock').get()
    await store(6, 24)
    expect(walBytes()).toBeGreaterThan(LIMIT_BYTES)
    reader.exec('COMMIT')
  } finally {
    reader.close()
  }
  await use(10)
  expect(walBytes()).toBe(LIMIT_BYTES)
  await lease.renew()
  expect(await holdfast.once('key:23', () => '')).toHaveLength(1_000_000)
})

import { expect, it } from 'vitest'
import { RecordTable } from './records.ts'

it('keeps one copy of a record, until a read finds it expired', () => {
  const table = new RecordTable()
  const record = { value: '1', identity: 'a', sequence: 1, expiresAt: 1 }
  for (let write = 0; write < 2000; write++) table.set(String(write % 1000), record, 0)
  expect([table.size, table.get('500', 1), table.size]).toEqual([1000, undefined, 999])
})

it('deletes expired records that are never read again', () => {
  const table = new RecordTable()
  for (let nowMs = 0; nowMs < 1000; nowMs++) {
    table.set(
      String(nowMs),
      { value: '1', identity: 'a', sequence: 1, expiresAt: nowMs + 10 },
      nowMs,
    )
  }
  expect(table.size).toBeLessThan(50)
})

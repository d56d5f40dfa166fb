import { expect, it } from 'vitest'
import { RecordTable } from './records.ts'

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

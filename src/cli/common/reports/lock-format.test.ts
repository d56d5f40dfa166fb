import { describe, expect, it } from 'vitest'
import { formatLockTable } from './lock-format.ts'

const name = 'billing:export:eu-west:42'
const report = {
  name,
  kind: 'semaphore' as const,
  capacity: 20,
  holders: [
    {
      identity: 'a',
      ours: true,
      permits: 1,
      fence: 1,
      ttlMs: 8000,
      heldMs: 65_000,
      about: { host: 'worker-17.example.net', pid: 4711, label: 'nightly export' },
    },
  ],
  waiters: [],
  waiting: 3,
}
const lines = (width: number) => formatLockTable([report], { width, styleHeader: (text) => text })

describe('a table that is wider than its terminal', () => {
  it('shrinks other columns before the lock name', () => {
    for (const width of [120, 100, 80, 60, 50]) {
      const [titles = '', row = ''] = lines(width)
      expect(row, `${width} columns`).toContain(name.slice(0, 23))
      expect(Math.max(titles.length, row.length)).toBeLessThanOrEqual(width)
    }
  })

  it('drops the least important columns first', () => {
    expect(lines(120)[0]).toMatch(/^LOCK +KIND +HOST +PID +LABEL +HELD +LEFT +WAIT$/)
    const narrow = lines(60)[0] ?? ''
    expect(narrow).not.toContain('HELD')
    expect(narrow).toContain('WAIT')
  })
})

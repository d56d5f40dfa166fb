import { describe, expect, it } from 'vitest'
import { type Column, formatTable } from './table.ts'

describe('table', () => {
  const shape: Column[] = [
    { title: 'NAME', minWidth: 4 },
    { title: 'EMPTY' },
    { title: 'MORE', dropPriority: 1 },
    { title: 'N', alignRight: true },
  ]
  const rows = [
    ['a long name', '', 'more', '1'],
    ['锁', '', 'x', '22'],
  ]
  const at = (width: number): string[] =>
    formatTable(shape, rows, { width, styleHeader: (text) => text })

  it('aligns columns and omits empty ones', () => {
    expect(at(80)).toEqual([
      'NAME         MORE   N',
      'a long name  more   1',
      '锁           x     22',
    ])
  })

  it('shrinks flexible columns first, then drops optional ones', () => {
    expect(at(16)).toEqual(['NAME    MORE   N', 'a lon…  more   1', '锁      x     22'])
    expect(at(9)).toEqual(['NAME    N', 'a lo…   1', '锁     22'])
  })

  it('overflows the width rather than drop a required column', () => {
    expect(at(2)).toEqual(['NAME   N', 'a l…   1', '锁    22'])
  })
})

import { describe, expect, it } from 'vitest'
import { ReorderBuffer } from './reorder-buffer.ts'

describe('ReorderBuffer', () => {
  it('holds back recent events, and drains them in timestamp order', () => {
    const buffer = new ReorderBuffer<{ atMs: number; name: string }>()
    buffer.add({ atMs: 5, name: 'second' }, 50)
    buffer.add({ atMs: 3, name: 'first' }, 70)
    buffer.add({ atMs: 20, name: 'third' }, 72)
    expect(buffer.drain(49)).toEqual([])
    expect(buffer.drain(50).map(({ name }) => name)).toEqual(['first', 'second'])
    expect(buffer.drain(50)).toEqual([])
    expect(buffer.drain(Number.POSITIVE_INFINITY).map(({ name }) => name)).toEqual(['third'])
  })

  it('keeps the arrival order of events with equal timestamps', () => {
    const buffer = new ReorderBuffer<{ atMs: number; name: string }>()
    for (const name of ['a', 'b', 'c']) buffer.add({ atMs: 1, name }, 1)
    expect(buffer.drain(1).map(({ name }) => name)).toEqual(['a', 'b', 'c'])
  })
})

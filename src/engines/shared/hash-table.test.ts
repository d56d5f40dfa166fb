import { describe, expect, it } from 'vitest'
import { type HashNode, HashTable, identityTable } from './hash-table.ts'

interface Note extends HashNode<Note> {
  readonly identity: string
}

const note = (identity: string): Note => ({ identity, hash: 0, nextInBucket: undefined })

/** As evenly distributed as random identities. */
const identity = (index: number): string =>
  Math.imul(index, 0x9e3779b1).toString(16).replace('-', 'f').padStart(32, '0')

describe('HashTable', () => {
  it('finds each entry until it is deleted, however many share a bucket', () => {
    const map = identityTable<Note>()
    const notes = Array.from({ length: 10_000 }, (_, index) => note(identity(index)))
    for (const each of notes) map.set(each)
    const [gone, left] = [notes.slice(0, 5000), notes.slice(5000)]
    // From the middle of buckets as well as from their ends.
    for (const { identity } of gone) map.delete(identity)
    expect(gone.filter(({ identity }) => map.get(identity))).toEqual([])
    expect(left.filter((each) => map.get(each.identity) !== each)).toEqual([])
    expect(new Set(map.toArray())).toEqual(new Set(left))
    expect(map.size).toBe(5000)
    map.clear()
    expect(map.size).toBe(0)
    expect(map.toArray()).toEqual([])
    expect(map.get(left[0]?.identity ?? '')).toBeUndefined()
  })

  it('keeps apart the scopes of one identity, and the identities of one scope', () => {
    const map = identityTable<Note>()
    const notes = Array.from({ length: 10_000 }, (_, index) => ({
      ...note(identity(index % 2)),
      scope: `order:${index >> 1}`,
    }))
    for (const each of notes) map.set(each)
    const [gone, left] = [notes.slice(0, 5001), notes.slice(5001)]
    for (const { identity, scope } of gone) map.delete(identity, scope)
    expect(gone.filter(({ identity, scope }) => map.get(identity, scope))).toEqual([])
    expect(left.filter((each) => map.get(each.identity, each.scope) !== each)).toEqual([])
    expect(map.get(identity(0))).toBeUndefined()
    expect(map.size).toBe(left.length)
  })

  it('replaces the node of a key, and then ignores a delete of that node', () => {
    const table = new HashTable<Note>(({ identity }) => identity)
    const [first, second] = [note('order:7'), note('order:7')]
    expect(table.set(first)).toBeUndefined()
    expect(table.set(second)).toBe(first)
    table.deleteNode(first)
    expect(table.get('order:7')).toBe(second)
    expect(table.size).toBe(1)
    table.deleteNode(second)
    expect(table.get('order:7')).toBeUndefined()
    expect(table.size).toBe(0)
  })

  it('accepts short identities, and ignores a repeated delete', () => {
    const map = identityTable<Note>()
    for (const identity of ['', 'a', 'bc']) map.set(note(identity))
    map.delete('a')
    map.delete('a')
    expect(map.get('a')).toBeUndefined()
    expect(map.get('')?.identity).toBe('')
    expect(map.get('bc')?.identity).toBe('bc')
  })
})

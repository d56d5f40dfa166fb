import { describe, expect, it } from 'vitest'
import { LinkedList, type ListNode } from './linked-list.ts'

class Member implements ListNode<Member> {
  readonly name: string
  list: object | undefined
  previous: Member | undefined
  next: Member | undefined

  constructor(name: string) {
    this.name = name
  }
}

const names = (list: LinkedList<Member>): string => {
  expect(list.size).toBe(list.toArray().length)
  return list
    .toArray()
    .map(({ name }) => name)
    .join('')
}

describe('LinkedList', () => {
  it('keeps insertion order when nodes are deleted', () => {
    const list = new LinkedList<Member>()
    const [a, b, c, d] = ['a', 'b', 'c', 'd'].map((name) => new Member(name)) as [
      Member,
      Member,
      Member,
      Member,
    ]
    for (const member of [a, b, c, d]) list.add(member)
    expect(names(list)).toBe('abcd')
    expect(list.first).toBe(a)
    expect(list.delete(b)).toBe(true)
    expect(names(list)).toBe('acd')
    list.add(b)
    expect(names(list)).toBe('acdb')
    expect([list.delete(a), list.delete(b)]).toEqual([true, true])
    expect(names(list)).toBe('cd')
    expect([list.delete(c), list.delete(d)]).toEqual([true, true])
    expect(names(list)).toBe('')
    expect(list.first).toBeUndefined()
  })

  it('deletes only its own nodes, and clears their links', () => {
    const [one, other] = [new LinkedList<Member>(), new LinkedList<Member>()]
    const [a, b] = [new Member('a'), new Member('b')]
    one.add(a)
    one.add(b)
    expect(other.delete(a)).toBe(false)
    expect(one.delete(a)).toBe(true)
    expect(one.delete(a)).toBe(false)
    expect(a).toEqual(new Member('a'))
    expect(names(one)).toBe('b')
  })
})

import { expect, it } from 'vitest'
import { splitCapacity, withCapacity } from './stored-capacity.ts'

it.each(['{"pid":1}', '{}', '', 'of a program', '{"of":3}'])(
  'prepends a capacity to %j, and restores the original text',
  (about) => {
    const text = withCapacity(about, 12)
    expect(text).toMatch(/^\{"of":12[,}]/)
    expect(splitCapacity(text)).toEqual({ about, capacity: 12 })
  },
)

it('finds no capacity in the text of an earlier version', () => {
  expect(splitCapacity('{"pid":1}')).toEqual({ about: '{"pid":1}', capacity: undefined })
})

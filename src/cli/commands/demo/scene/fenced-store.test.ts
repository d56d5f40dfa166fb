import { expect, it } from 'vitest'
import { FencedStore } from './fenced-store.ts'

it('rejects only fencing tokens that are smaller than the largest seen', () => {
  const store = new FencedStore()
  expect(store.write(7)).toEqual({ accepted: true, largest: 0 })
  expect(store.write(7)).toEqual({ accepted: true, largest: 7 })
  expect(store.write(9)).toEqual({ accepted: true, largest: 7 })
  expect(store.write(8)).toEqual({ accepted: false, largest: 9 })
  expect(store.write(9)).toEqual({ accepted: true, largest: 9 })
})

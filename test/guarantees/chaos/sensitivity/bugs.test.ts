import { expect, it } from 'vitest'
import { BUGS } from './bugs.ts'
import { patch } from './plant.ts'

// The measurement runs outside CI, so nothing else notices if a refactoring breaks it.
it.each(Object.entries(BUGS))('can plant %s in the current source', (_, bug) => {
  expect(() => patch(bug)).not.toThrow()
})

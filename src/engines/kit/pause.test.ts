import { expect, it } from 'vitest'
import { pauseAt } from './pause.ts'

it('reports no more than the whole pause if it started during the read', () => {
  expect(pauseAt({ timeUs: 1_000_000, recoveringSinceUs: 1_017_000 })).toEqual({
    remainingMs: 10_000,
    scope: 'server',
  })
})

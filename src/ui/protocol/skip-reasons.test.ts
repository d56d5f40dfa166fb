import { expect, it } from 'vitest'
import { SKIP_REASONS } from '../../core/jobs/history.ts'
import { SKIP_TEXTS } from './skip-reasons.ts'

it('has a text for every skip reason', () => {
  expect([...SKIP_TEXTS.keys()]).toEqual(SKIP_REASONS)
})

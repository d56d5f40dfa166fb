import { createHoldfast } from 'holdfast'
import { memory } from 'holdfast/memory'
import { expect, it } from 'vitest'
import { formatLocation } from '../contract/location.ts'

it('reports a store that does not exist as a problem, and in its location', async () => {
  const engine = Object.assign(memory(), { storageLocation: { missing: 'there is no such file' } })
  await using holdfast = createHoldfast({ engine })
  const { problems, location } = await holdfast.status()
  expect(problems).toMatchObject([{ type: 'store-missing', error: 'there is no such file' }])
  expect(formatLocation(location)).toBe('memory (there is no such file)')
})

import { expect, it } from 'vitest'
import { connect } from '../../index.ts'
import { formatLocation } from './location.ts'

it.each([
  [{ engine: 'memory' }, 'memory'],
  [{ engine: 'sqlite', address: '/data/locks.db' }, 'sqlite:/data/locks.db'],
  [{ engine: 'quorum', address: 'redis://a,redis://b' }, 'quorum:redis://a,redis://b'],
  [
    { engine: 'redis', address: 'redis://a:6379', prefix: '', namespace: 'staging' },
    'redis://a:6379 (prefix "", namespace "staging")',
  ],
])('formats %j', (location, text) => {
  expect(formatLocation(location)).toBe(text)
})

it('reports only the name of an engine without an address', async () => {
  const holdfast = await connect('memory:')
  expect(holdfast.location).toEqual({ engine: 'memory' })
  await holdfast.close()
})

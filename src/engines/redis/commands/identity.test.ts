import { expect, it } from 'vitest'
import { isIdentity } from './identity.ts'

const identity = '0123456789abcdef'.repeat(2)

it('accepts 32 lowercase hex digits', () => {
  expect(isIdentity(identity)).toBe(true)
})

it.each([
  '',
  identity.slice(1),
  `${identity}0`,
  identity.toUpperCase(),
  ...['g', '/', ':', '`', '\n', 'š'].map((last) => identity.slice(1) + last),
])("rejects another program's value %j", (value) => {
  expect(isIdentity(value)).toBe(false)
})

import { expect, it } from 'vitest'
import { sharedRig } from '../../../test/support/callbacks.ts'

it.each([
  'undefined',
  'event:undefined',
  'order-paid:undefined',
  'event_undefined',
  'a:b:[object Object]',
  '[object Promise]:a',
])('warns at the first replay of %s', async (key) => {
  const { process, warnings } = sharedRig()
  const { holdfast } = process()
  await holdfast.once(key, () => 1)
  expect(warnings).toEqual([])
  for (const value of [2, 3]) expect(await holdfast.once(key, () => value)).toBe(1)
  expect(warnings).toMatchObject([{ code: 'once-key', seen: expect.stringContaining(key) }])
})

it.each([
  ['invoice:7:undefined', {}],
  ['mail:undefined:monday', {}],
  ['article:null-or-undefined', {}],
  ['event:undefined', { fingerprint: 'body' }],
])('replays %s with %j quietly', async (key, options) => {
  const { process, warnings } = sharedRig()
  const { holdfast } = process()
  for (const value of [1, 2]) expect(await holdfast.once(key, () => value, options)).toBe(1)
  expect(warnings).toEqual([])
})

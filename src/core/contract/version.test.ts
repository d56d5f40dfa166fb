import { oncePer } from 'holdfast'
import { expect, it } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'

it.each([
  ['9.0.0', 'mutex comes from version 9.0.0 of Holdfast'],
  [undefined, 'mutex comes from an earlier version of Holdfast'],
])('rejects a lock of version %s', async (version, message) => {
  const { holdfast } = rig().process()
  Object.assign(holdfast.runtime, { version })
  await expect(oncePer(holdfast.mutex('m'), 1000, () => {})).rejects.toThrow(message)
  expect(await holdfast.inspect('m')).toBeNull()
})

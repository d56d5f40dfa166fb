import { runTick } from 'holdfast/schedule'
import { expect, it } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'
import { checkVersion } from './version.ts'

it.each([
  ['9.0.0', 'holdfast comes from version 9.0.0 of Holdfast'],
  [undefined, 'holdfast comes from an earlier version of Holdfast'],
])('rejects a Holdfast of version %s', async (version, message) => {
  const { holdfast } = rig().process()
  Object.assign(holdfast.runtime, { version })
  await expect(runTick(holdfast, 'm', { everyMs: 1000 }, () => {})).rejects.toThrow(message)
  expect(await holdfast.inspect('m')).toBeNull()
})

it.each([undefined, {}, { runtime: { version: '9.0.0' } }])('leaves %j to the caller', (given) => {
  expect(() => checkVersion('holdfast', given)).not.toThrow()
})

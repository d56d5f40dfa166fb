// @module-tag mocks
import { expect, it, vi } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'
import { UnsupportedError } from '../contract/errors.ts'

const usageError = vi.hoisted(() => vi.fn())
vi.mock('../../system/workers.ts', () => ({ isWorkers: false, requestGuard: () => usageError }))

it('rejects calls from another Workers request, and leaves the lease intact', async () => {
  const { holdfast } = rig().process()
  const lease = await holdfast.mutex('a').acquire()
  const error = new UnsupportedError('This instance belongs to another request.')
  usageError.mockReturnValue(error)
  await expect(holdfast.mutex('b').acquire()).rejects.toBe(error)
  await expect(holdfast.mutex('b', { handover: true }).acquire()).rejects.toBe(error)
  await expect(holdfast.inspect('a')).rejects.toBe(error)
  await expect(lease.renew()).rejects.toBe(error)
  await expect(lease.release()).rejects.toBe(error)
  expect(() => lease.signal).toThrow(error)
  expect(() => lease.assertHeld()).toThrow(error)
  usageError.mockReset()
  expect(await lease.release()).toBe(true)
})

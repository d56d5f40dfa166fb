import { expect, it } from 'vitest'
import { createHoldfast } from '../../index.ts'

it('notifies every caller of whenIdle when the last lease has ended', async () => {
  await using holdfast = createHoldfast({ url: 'memory:' })
  const lease = await holdfast.mutex('active-leases').acquire()
  const { leases } = holdfast.runtime
  const waits = [leases.whenIdle(), leases.whenIdle()]
  await lease.release()
  await expect(Promise.all(waits)).resolves.toHaveLength(2)
})

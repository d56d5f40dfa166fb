import { expect, it } from 'vitest'
import { queueEntry } from '../../../testing/contract/steps.ts'
import { SimulatedClock } from '../../../testing/time/simulated-clock.ts'
import { HeldLeases } from './held-leases.ts'
import { LeaseRelease } from './lease-release.ts'

it('stays failed if an earlier grant of its batch is read afterwards', async () => {
  const leases = new HeldLeases(new SimulatedClock())
  const entry = queueEntry('a')
  const held = { state: 'held', fence: 1, deadline: 100 } as const
  const lease = leases.track(entry, held, 'id')
  new LeaseRelease({ onReleased: () => true }, entry, {}, lease).onFailure()
  leases.track(entry, held, 'id')
  await Promise.resolve()
  expect(lease.state).toBe('release failed')
})

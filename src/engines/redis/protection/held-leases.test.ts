import { expect, it } from 'vitest'
import type { Clock } from '../../../core/contract/clock.ts'
import { queueEntry } from '../../../testing/contract/steps.ts'
import { HeldLeases } from './held-leases.ts'

it('does not restart a minimum hold that ended while its reclaim was in flight', () => {
  let now = 0
  const leases = new HeldLeases({ now: () => now } as Clock)
  const entry = queueEntry('a', { ttlMs: 100, minHoldMs: 1000 })
  leases.track(entry, { state: 'held', fence: 1, deadline: 100 }, 'old')
  now = 999
  const [lease] = leases.watched()
  expect(lease).toMatchObject({ entry })
  now = 1001
  leases.track(entry, { state: 'held', fence: 1, deadline: 1000 }, 'new', lease)
  expect(leases.watched()).toEqual([])
})

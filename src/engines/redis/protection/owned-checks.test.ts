import { expect, it } from 'vitest'
import type { Clock } from '../../../core/contract/clock.ts'
import { queueEntry } from '../../../testing/contract/steps.ts'
import { HeldLeases } from './held-leases.ts'
import { checkOf, onlyReads, recordCheck } from './owned-checks.ts'
import type { ServerState } from './recovery-check.ts'

const OLD = { replicationId: 'old' } as ServerState
const NEW = { replicationId: 'new' } as ServerState
const heldUntil = (deadline: number) => ({ state: 'held', fence: 1, deadline }) as const

function setUp() {
  const leases = new HeldLeases({ now: () => 0 } as Clock)
  const lease = leases.track(queueEntry('a', { ttlMs: 60_000 }), heldUntil(60_000), 'old')
  return { leases, lease, check: checkOf(lease, 0) }
}

it('renews under a new replication ID until a check, not a short extension, confirms the lock', () => {
  const { leases, lease, check } = setUp()
  expect([OLD, NEW].map((server) => onlyReads(check, lease, server))).toEqual([true, false])
  leases.track(lease.entry, heldUntil(1000), 'new', lease)
  expect(onlyReads(check, lease, NEW)).toBe(false)
  recordCheck(check, lease, NEW, heldUntil(60_000), 0)
  expect([OLD, NEW].map((server) => onlyReads(check, lease, server))).toEqual([false, true])
})

it('renews a lock that is short by more than the round trip', () => {
  const { lease, check } = setUp()
  recordCheck(check, lease, OLD, heldUntil(50_000), 10_000)
  expect(onlyReads(check, lease, OLD)).toBe(true)
  recordCheck(check, lease, OLD, heldUntil(50_000), 10)
  expect(onlyReads(check, lease, OLD)).toBe(false)
})

it("never skips a caller's renewal", () => {
  const { lease } = setUp()
  expect(onlyReads(lease.entry, lease, OLD)).toBe(false)
})

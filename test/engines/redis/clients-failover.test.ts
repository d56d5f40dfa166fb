// @module-tag full
// @module-tag redis
import { createHoldfast } from 'holdfast'
import { redis } from 'holdfast/redis'
import { describe, expect, it } from 'vitest'
import { untilReplicated } from '../../support/servers/servers.ts'
import { until } from '../../support/until.ts'
import { combinations, startWorld } from './clients-topologies.ts'

const clients = combinations.filter(({ topology }) => topology !== 'single')

describe.each(clients)('when a primary of a $topology dies, $title', ({ topology, make }) => {
  it('keeps the leases, and every call settles meanwhile', async () => {
    const world = await startWorld(topology)
    const user = await make(world)
    const holdfast = createHoldfast({ engine: redis(user.client), ttlMs: 120_000 })
    try {
      const lease = await holdfast.mutex('kept').acquire()
      const key = `${user.keyPrefix}holdfast:kept`
      const primary = await world.serverOf(key)
      await untilReplicated(primary)
      await primary.kill()

      // Each attempt ends within its timeout, however long the client would wait.
      const tries: string[] = []
      const renewed = until(
        async () => {
          const outcome = await lease.renew().then(
            () => 'renewed',
            (error: { code?: string }) => error.code ?? 'without a code',
          )
          tries.push(outcome)
          return outcome === 'renewed'
        },
        { what: 'a renewal at the promoted replica', timeoutMs: 90_000 },
      )
      await Promise.all([renewed, world.promoted(primary)])
      expect(lease.held).toBe(true)
      expect(new Set(tries.slice(0, -1))).toSatisfy((codes: Set<string>) =>
        [...codes].every((code) => code === 'HOLDFAST_ENGINE_FAILED'),
      )
      const promoted = await world.serverOf(key)
      expect(promoted).not.toBe(primary)
      expect(await promoted.call('exists', key)).toBe(1)
      expect(await lease.release()).toBe(true)
      await holdfast.endRecovery()
      const next = await holdfast.mutex('kept').acquire({ timeoutMs: 10_000 })
      expect(next.fence).toBeGreaterThan(lease.fence)
    } finally {
      await holdfast.close()
      await user.close()
      await world.stop()
    }
  })
})

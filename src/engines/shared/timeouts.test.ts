import { describe, expect, it } from 'vitest'
import { rig } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../../core/contract/clock.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { renewalTimeoutMs } from './timeouts.ts'

/** The latency of a server on another continent, or of one that is saving a snapshot. */
const LATENCY_MS = 200

describe("a lease whose TTL is too short for the server's latency", () => {
  it('does not put the other leases of the process in jeopardy', async () => {
    const { clock, process } = rig()
    const { engine, holdfast, events } = process()
    const renew = engine.renew.bind(engine)
    engine.renew = async (entries) => {
      const timeoutMs = renewalTimeoutMs(entries)
      await sleep(clock, Math.min(timeoutMs, LATENCY_MS))
      if (timeoutMs >= LATENCY_MS) return await renew(entries)
      throw new EngineError({
        engine: 'memory',
        operation: 'renew',
        outcome: 'unknown',
        transient: true,
        problem: 'no answer in time',
      })
    }
    const long = await holdfast.mutex('long').acquire({ ttlMs: 1000 })
    for (let turn = 0; turn < 100; turn++) {
      await holdfast.mutex('short').acquire({ ttlMs: 50 })
      await clock.advance(60)
    }
    expect(events).toContain('lost: expired')
    expect(events).not.toContain('jeopardy: long')
    expect(long.state).toBe('held')
  })
})

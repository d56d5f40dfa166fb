import { describe, expect, it } from 'vitest'
import { rig } from '../../../test/support/rig.ts'
import { sleep } from '../../core/contract/clock.ts'
import { EngineError } from '../../core/contract/errors.ts'
import { renewalTimeoutMs } from './timeouts.ts'

/** A server on another continent, or one that saves its data. */
const ANSWER_MS = 200

describe('a lease that is too short for its server', () => {
  it('puts no other lease of the process in jeopardy', async () => {
    const { clock, process } = rig()
    const { engine, holdfast, told } = process()
    const renew = engine.renew.bind(engine)
    engine.renew = async (places) => {
      const patienceMs = renewalTimeoutMs(places)
      await sleep(clock, Math.min(patienceMs, ANSWER_MS))
      if (patienceMs >= ANSWER_MS) return await renew(places)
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
    expect(told).toContain('lost: expired')
    expect(told).not.toContain('jeopardy: long')
    expect(long.state).toBe('held')
  })
})

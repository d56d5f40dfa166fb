import { EngineError, OverloadError } from 'holdfast'
import { assert, describe, expect, it } from 'vitest'
import { countCalls, range } from '../../../test/support/load/load.ts'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { MAX_IN_FLIGHT, MAX_RETRIES_IN_FLIGHT } from './requests.ts'

const CALLS = 5 * MAX_IN_FLIGHT

describe('a burst on many locks', () => {
  it('is sent in call order, with a bounded number in flight', async () => {
    const { clock, process } = rig()
    const { holdfast, engine } = process()
    const seen = countCalls(engine, clock, 10)
    const calls = range(CALLS).map((at) => watch(holdfast.mutex(`m${at}`).tryAcquire()))
    await clock.advance(100)
    expect(calls.filter(({ value }) => value?.held)).toHaveLength(CALLS)
    expect(seen.log).toEqual(range(CALLS).map((at) => `acquire m${at}`))
    expect(seen.maxInFlight).toBe(MAX_IN_FLIGHT)
  })

  it('does not delay a release or a renewal', async () => {
    const { clock, process } = rig()
    const { holdfast, engine } = process()
    const renewed = await holdfast.mutex('renewed', { ttlMs: 300 }).acquire()
    const released = await holdfast.mutex('released').acquire()
    const seen = countCalls(engine, clock, 500)
    for (const at of range(CALLS)) void holdfast.mutex(`m${at}`).tryAcquire()
    void released.release()
    expect(seen.log.at(-1)).toBe('release released')
    await clock.advance(3000)
    expect(renewed.held).toBe(true)
  })

  it('sends a queued release before a later acquire of the same lock', async () => {
    const { clock, process } = rig()
    const { holdfast, engine } = process()
    const leases = await Promise.all(range(CALLS).map((at) => holdfast.mutex(`m${at}`).acquire()))
    countCalls(engine, clock, 10)
    for (const lease of leases) void lease.release()
    const next = watch(holdfast.mutex(`m${CALLS - 1}`).tryAcquire())
    await clock.advance(100)
    expect(next.value?.held).toBe(true)
  })

  it('does not send a delayed call inside the critical section of another', async () => {
    const { clock, process } = rig()
    const { holdfast, engine } = process()
    countCalls(engine, clock, 10)
    const inside: string[] = []
    holdfast.on('granted', ({ lease }) => {
      if (holdfast.runtime.reentry.inCriticalSection) inside.push(lease.name)
    })
    const lockAll = () => range(MAX_IN_FLIGHT).map((at) => holdfast.mutex(`m${at}`).acquire())
    watch(holdfast.mutex('outer').run(() => Promise.all([...lockAll(), new Promise(() => {})])))
    await clock.advance(15)
    const delayed = watch(holdfast.mutex('delayed').acquire())
    await clock.advance(100)
    expect(delayed.value?.held).toBe(true)
    expect(inside).toContain('m0')
    expect(inside).not.toContain('delayed')
  })

  it('counts requestTimeoutMs from when a call is sent', async () => {
    const { clock, process } = rig()
    const plan = [{ fromMs: 1900, untilMs: 2100, refuse: 1 }]
    const { holdfast, engine } = process({ plan, requestTimeoutMs: 1000 })
    countCalls(engine, clock, 500)
    const calls = range(4.1 * MAX_IN_FLIGHT).map((at) => watch(holdfast.mutex(`m${at}`).acquire()))
    await clock.advance(4000)
    expect(calls.filter(({ value }) => !value?.held)).toEqual([])
  })

  it('reports a timeout behind other calls as overload, and never sends that call', async () => {
    const { clock, process } = rig()
    const { holdfast, engine } = process()
    const seen = countCalls(engine, clock, 100)
    for (const at of range(CALLS)) void holdfast.mutex(`m${at}`).acquire()
    const late = watch(holdfast.mutex('late').tryRun(() => 1, { timeoutMs: 250 }))
    await clock.advance(1000)
    expect(late.error).toBeInstanceOf(OverloadError)
    expect(late.error).toMatchObject({ code: 'HOLDFAST_OVERLOADED', lock: 'late', outcome: 'none' })
    expect(seen.log.filter((call) => call.endsWith('late'))).toEqual([])
  })

  it('reports a timeout as an engine failure if no request got a reply', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ loseRequest: 1 }] })
    const calls = range(MAX_IN_FLIGHT + 1).map((at) =>
      watch(holdfast.mutex(`m${at}`).acquire({ timeoutMs: 250 })),
    )
    await clock.advance(300)
    expect(calls.at(-1)?.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED', outcome: 'none' })
  })

  it.each([
    [15, 'HOLDFAST_OVERLOADED'],
    [1000, 'HOLDFAST_ENGINE_FAILED'],
  ])(
    'reports a delayed call that was sent and times out after %d ms as %s',
    async (timeoutMs, code) => {
      const { clock, process } = rig()
      const { holdfast, engine } = process({
        plan: [{ fromMs: 5, loseReply: 1, patienceMs: 5000 }],
      })
      countCalls(engine, clock, 10)
      for (const at of range(MAX_IN_FLIGHT)) void holdfast.mutex(`m${at}`).acquire()
      const late = watch(holdfast.mutex('late').acquire({ timeoutMs }))
      await clock.advance(timeoutMs)
      expect(late.error).toMatchObject({ code, outcome: 'unknown' })
    },
  )

  it('reports timeouts of once() as overload, with the timeout that was given', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ delayMs: 20 }] })
    const calls = range(2 * CALLS).map((at) =>
      watch(holdfast.once(`k${at}`, () => 1, { timeoutMs: 100 })),
    )
    await clock.advance(2000)
    const errors = calls.flatMap(({ error }) => (error ? [String(error as Error)] : []))
    expect(errors.length).toBeGreaterThan(CALLS)
    expect(errors.filter((error) => !/^OverloadError.*\(100 ms\)/.test(error))).toEqual([])
  })

  it('does not let reads delay a release or a renewal', async () => {
    const { clock, process } = rig()
    const plan = [{ operations: ['inspect' as const], delayMs: 500 }]
    const { holdfast } = process({ plan })
    const lease = await holdfast.mutex('m').acquire()
    for (const _ of range(CALLS)) void holdfast.inspect('m')
    const done = watch(lease.renew().then(() => lease.release()))
    await clock.advance(0)
    expect(done.value).toBe(true)
  })

  it.each([1.1, 2])('does not let constant renewals starve an acquire (load %d)', async (load) => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ operations: ['renew'], delayMs: 10 }] })
    const leases = await Promise.all(
      range(Math.round(load * MAX_IN_FLIGHT)).map((at) => holdfast.mutex(`m${at}`).acquire()),
    )
    for (const lease of leases) {
      const renew = (): Promise<void> => lease.renew().then(renew)
      watch(renew())
    }
    const next = watch(holdfast.mutex('free').acquire())
    await clock.advance(40)
    expect(next.value?.held).toBe(true)
  })

  it('does not let an unresponsive shard delay another', async () => {
    const { holdfast, engine } = rig().process()
    const acquire = engine.acquire.bind(engine)
    engine.shardOf = (name) => name.slice(0, 1)
    engine.acquire = (claim) => (claim.name === 'b' ? acquire(claim) : new Promise(() => {}))
    for (const at of range(CALLS)) void holdfast.mutex(`a${at}`).acquire()
    expect((await holdfast.mutex('b').acquire()).held).toBe(true)
  })
})

describe('a burst during an outage', () => {
  it('fails every call, without exceeding the limits on requests', async () => {
    const { clock, process } = rig()
    const { holdfast, engine } = process({ plan: [{ loseRequest: 1 }], requestTimeoutMs: 2000 })
    const seen = countCalls(engine, clock, 0)
    const calls = range(2 * CALLS).map((at) => watch(holdfast.mutex(`m${at}`).acquire()))
    await clock.advance(6000)
    expect(calls.filter(({ error }) => !(error instanceof EngineError))).toEqual([])
    expect(calls.at(-1)?.error).toMatchObject({ lock: `m${2 * CALLS - 1}`, outcome: 'none' })
    expect(seen.log.filter((call) => call.startsWith('acquire')).length).toBeLessThan(CALLS)
    expect(seen.maxInFlight).toBeLessThanOrEqual(1.25 * (MAX_IN_FLIGHT + MAX_RETRIES_IN_FLIGHT))
  })

  it('retries at a bounded rate if the engine fails fast, and stops on close', async () => {
    const { clock, process } = rig()
    const { holdfast, engine } = process({ plan: [{ refuse: 1 }] })
    const seen = countCalls(engine, clock, 10)
    const calls = range(CALLS).map((at) => watch(holdfast.mutex(`m${at}`).acquire()))
    await clock.advance(1000)
    expect(seen.log.length - CALLS).toBeLessThanOrEqual(11 * MAX_RETRIES_IN_FLIGHT)
    watch(holdfast.close())
    await clock.advance(3000)
    expect(calls.filter(({ settled }) => !settled)).toEqual([])
  })

  it('is served if the outage is short', async () => {
    const { clock, process } = rig()
    const { holdfast } = process({ plan: [{ loseRequest: 1, untilMs: 2500 }] })
    const calls = range(CALLS).map((at) => watch(holdfast.mutex(`m${at}`).acquire()))
    await clock.advance(6000)
    expect(calls.filter(({ value }) => !value?.held)).toEqual([])
  })
})

it.each([
  ['throws', () => assert.fail('broken')],
  ['replies with nothing', () => undefined],
])('rejects the calls of an engine that %s, and frees their slots', async (_, acquire) => {
  const { holdfast, engine } = rig().process()
  Object.assign(engine, { acquire })
  const calls = range(2 * MAX_IN_FLIGHT).map((at) => holdfast.mutex(`m${at}`).tryAcquire())
  const outcomes = await Promise.allSettled(calls)
  expect(new Set(outcomes.map(({ status }) => status))).toEqual(new Set(['rejected']))
})

describe('close() with many leases', () => {
  it('with finishMs, starts no work whose grant was waiting for its turn', async () => {
    const { holdfast } = rig().process()
    let closing: Promise<void> | undefined
    const work = (): void => {
      closing ??= holdfast.close({ finishMs: 1000 })
    }
    const outcomes = await Promise.allSettled(
      range(10).map((at) => holdfast.mutex(`m${at}`).run(work)),
    )
    await closing
    expect(outcomes[0]?.status).toBe('fulfilled')
    expect(outcomes.slice(1)).toMatchObject(
      range(9).map(() => ({ reason: { code: 'HOLDFAST_CLOSED' } })),
    )
  })

  it('outlasts closeTimeoutMs while the engine keeps replying', async () => {
    const { clock, process } = rig()
    const { holdfast, engine } = process({ closeTimeoutMs: 150 })
    await Promise.all(range(CALLS).map((at) => holdfast.mutex(`m${at}`).acquire()))
    countCalls(engine, clock, 100)
    const closing = watch(holdfast.close())
    await clock.advance(1000)
    expect(closing.settled).toBe(true)
    expect((await process().holdfast.list()).names).toEqual([])
  })

  it('gives up on all of them after closeTimeoutMs without a reply', async () => {
    const { clock, process } = rig()
    const plan = [{ operations: ['release' as const], loseRequest: 1 }]
    const { holdfast } = process({ plan, closeTimeoutMs: 150 })
    const leases = await Promise.all(range(CALLS).map((at) => holdfast.mutex(`m${at}`).acquire()))
    const closing = watch(holdfast.close())
    const last = watch(leases.at(-1)!.release())
    await clock.advance(160)
    expect(closing.settled).toBe(true)
    expect(last.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})

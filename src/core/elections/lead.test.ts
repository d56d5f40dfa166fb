import { createHoldfast, type Finding, NonRetryableError } from 'holdfast'
import { expect, it, vi } from 'vitest'
import { sharedRig } from '../../../test/support/callbacks.ts'
import { type Rig, rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'
import { EngineError, OverloadError, ReplicaError, ShapeError } from '../contract/errors.ts'
import type { Term } from './lead.ts'

/** A candidate whose work runs until its signal aborts, and then calls `cleanUp`. */
function candidate(testRig: Rig, cleanUp?: () => unknown, options?: Parameters<Rig['process']>[0]) {
  const process = testRig.process(options)
  const stop = new AbortController()
  const terms: Term[] = []
  const work = (term: Term) => {
    terms.push(term)
    return sleep(testRig.clock, 1e9, term.signal).finally(cleanUp)
  }
  const outcome = watch(process.holdfast.election('e').lead(work, { signal: stop.signal }))
  return { ...process, stop, terms, outcome }
}

/** A process without `error` listeners, whose errors therefore become warnings. */
function withoutListeners() {
  const { clock, process, warnings } = sharedRig()
  const holdfast = createHoldfast({ engine: process().engine, clock })
  Object.assign(holdfast.runtime, { emitWarning: (each: Finding) => warnings.push(each) })
  return { clock, holdfast, warnings }
}

it('has exactly one leader again after a long outage', async () => {
  const testRig = rig()
  const plan = [{ fromMs: 1000, untilMs: 120_000, refuse: 1 }]
  const candidates = [1, 2].map(() => candidate(testRig, undefined, { plan }))
  const leading = () =>
    candidates.flatMap(({ terms }) => terms).filter(({ signal }) => !signal.aborted)
  await testRig.clock.advance(500)
  const [first] = leading()
  await testRig.clock.advance(60_000)
  expect(leading()).toEqual([])
  await testRig.clock.advance(70_000)
  expect(leading().map(({ fence }) => fence > (first as Term).fence)).toEqual([true])
  expect(candidates.map(({ outcome }) => outcome.settled)).toEqual([false, false])
})

it('starts the next term only after the work has settled, and reports its error', async () => {
  const testRig = rig()
  const { holdfast, terms, events } = candidate(testRig, async () => {
    await sleep(testRig.clock, 500)
    throw new Error('cleanup failed')
  })
  await testRig.clock.advance(0)
  await holdfast.forceRelease('e')
  await testRig.clock.advance(499)
  expect(terms).toHaveLength(1)
  await testRig.clock.advance(1)
  expect(terms).toHaveLength(2)
  expect(events).toContain('error: cleanup failed')
})

it('campaigns again, and can be stopped, if the work hangs after its term', async () => {
  const testRig = rig()
  const { holdfast, outcome, stop, terms, events } = candidate(testRig, () => new Promise(() => {}))
  await testRig.clock.advance(0)
  await holdfast.forceRelease('e')
  await testRig.clock.advance(9999)
  expect(terms).toHaveLength(1)
  await testRig.clock.advance(1)
  expect(terms).toHaveLength(2)
  expect(events).toContainEqual(expect.stringContaining('"e" was still working 10000 ms after'))
  stop.abort()
  await holdfast.close()
  await testRig.clock.advance(10_000)
  expect([outcome, testRig.clock.timers]).toEqual([{ settled: true }, 0])
})

it.each(['signal', 'close'])(
  'keeps leading after a %s until the work has settled',
  async (cause) => {
    const testRig = rig()
    const leader = candidate(testRig, () => sleep(testRig.clock, 30_000))
    const [quitter, next] = [candidate(testRig), candidate(testRig)]
    await testRig.clock.advance(0)
    for (const { stop, holdfast } of [leader, quitter]) {
      if (cause === 'signal') stop.abort('stop')
      else void holdfast.close({ finishMs: 60_000 })
    }
    await testRig.clock.advance(29_999)
    expect([leader.outcome.settled, next.terms.length]).toEqual([false, 0])
    await testRig.clock.advance(1)
    expect([leader.outcome, quitter.outcome]).toEqual([{ settled: true }, { settled: true }])
    expect([quitter.terms.length, next.terms.length]).toEqual([0, 1])
  },
)

it('rejects after a stop only for an error other than the abort', async () => {
  for (const error of [new DOMException('', 'AbortError'), new Error('failed')]) {
    const testRig = rig()
    const { stop, outcome } = candidate(testRig, () => Promise.reject(error))
    await testRig.clock.advance(0)
    stop.abort()
    await testRig.clock.advance(0)
    expect(outcome).toEqual({ settled: true, ...(error.name === 'Error' && { error }) })
  }
})

it('resigns and returns the outcome if the work ends while leading', async () => {
  const election = rig().process().holdfast.election('e')
  expect(await election.lead(() => election.leader(), { note: 'a' })).toMatchObject({ note: 'a' })
  const failing = election.lead(() => Promise.reject(new NonRetryableError('failed')))
  await expect(failing).rejects.toThrow('failed')
  expect(await election.leader()).toBeNull()
})

it('aborts the signal, backs off and logs one warning while the work keeps failing', async () => {
  const { clock, holdfast, warnings } = withoutListeners()
  const terms: Term[] = []
  const outcome = watch(
    holdfast.election('e').lead((term) => {
      terms.push(term)
      throw new Error('failed')
    }),
  )
  await clock.advance(60_000)
  expect(terms.length).toSatisfy((count) => count > 8 && count < 18)
  expect(terms.filter(({ signal, lease }) => !signal.aborted || !lease.signal.aborted)).toEqual([])
  expect([outcome.settled, warnings.map(({ code }) => code)]).toEqual([false, ['election-failed']])
})

it('replaces a leader whose work throws, and reports the error before the abort', async () => {
  const { clock, process } = rig()
  const terms: string[] = []
  const candidates = ['a', 'b'].map((name) => {
    const { holdfast, events } = process()
    const work = async ({ signal }: Term) => {
      terms.push(`${name} at ${clock.now()}`)
      signal.addEventListener('abort', () => events.push(`abort: ${signal.reason.message}`))
      await sleep(clock, name === 'a' ? 1000 : 1e9)
      throw new Error('query failed')
    }
    return { holdfast, events, outcome: watch(holdfast.election('e').lead(work)) }
  })
  await clock.advance(5000)
  const [first] = candidates
  expect(terms).toEqual(['a at 0', 'b at 1000'])
  expect(first?.events).toEqual([
    'granted: e',
    'error: query failed',
    expect.stringMatching(/^abort: .* because the function of lead\(\) threw\.$/),
    'released: e',
    'waiting: e 0 ahead',
  ])
  expect(first?.outcome.settled).toBe(false)
})

it('logs a thrown value that has no stack', async () => {
  const { clock, holdfast, warnings } = withoutListeners()
  watch(holdfast.election('e').lead(() => Promise.reject('no disk' as unknown as Error)))
  await clock.advance(0)
  const advice = expect.stringMatching(/To end the campaign, throw NonRetryableError\.$/)
  expect(warnings).toMatchObject([{ seen: 'The leader of "e" failed: no disk.', advice }])
})

it('logs a leader that ignores the end of its term', async () => {
  const { clock, holdfast, warnings } = withoutListeners()
  watch(holdfast.election('e').lead(() => new Promise(() => {})))
  await clock.advance(0)
  await holdfast.forceRelease('e')
  await clock.advance(10_000)
  const seen = expect.stringMatching(/^The leader of "e" was still working .* signal aborts\.$/)
  expect(warnings).toMatchObject([{ code: 'election-failed', seen }])
})

it('resets the backoff only after a term of 30 s', async () => {
  const { clock, process } = rig()
  const rests: number[] = []
  let failedAt = 0
  const work = async () => {
    rests.push(clock.now() - failedAt)
    await sleep(clock, rests.length === 10 ? 30_000 : 29_000)
    failedAt = clock.now()
    throw new Error('failed')
  }
  watch(process().holdfast.election('e').lead(work))
  await clock.advance(400_000)
  expect(rests[1]).toBeLessThanOrEqual(500)
  expect(rests[9]).toSatisfy((ms) => ms >= 5000 && ms <= 10_000)
  expect(rests[10]).toBeLessThanOrEqual(500)
})

it.each([true, false])('follows abortOnRelease: %s after a failure', async (abortOnRelease) => {
  const { clock, process } = rig()
  const { holdfast } = process()
  const signals: AbortSignal[] = []
  const outcome = watch(
    holdfast.election('e', { abortOnRelease }).lead(({ signal }) => {
      signals.push(signal)
      throw new Error('failed')
    }),
  )
  await clock.advance(100)
  expect(signals.map(({ aborted }) => aborted)).toEqual([abortOnRelease])
  // A shutdown does not wait for the backoff.
  await holdfast.close()
  await clock.advance(0)
  expect(outcome).toEqual({ settled: true, value: undefined })
})

it('rejects with a NonRetryableError even after the term was lost', async () => {
  const testRig = rig()
  const error = new NonRetryableError('revoked')
  const { holdfast, outcome } = candidate(testRig, () => Promise.reject(error))
  await testRig.clock.advance(0)
  await holdfast.forceRelease('e')
  await testRig.clock.advance(0)
  expect(outcome.error).toBe(error)
})

it('gives a shutdown as the reason of the abort, without advice', async () => {
  const testRig = rig()
  const { holdfast, terms } = candidate(testRig)
  await testRig.clock.advance(0)
  watch(holdfast.close({ finishMs: 1000 }))
  await testRig.clock.advance(0)
  const reason = { code: 'HOLDFAST_CLOSED', message: 'Holdfast is shutting down.' }
  expect(terms[0]?.signal.reason).toMatchObject(reason)
})

it.each<[string, (term: Term) => unknown]>([
  ['returns', () => {}],
  ['resigns', ({ lease }) => lease.resign()],
])('logs nothing if a leader %s, and campaigns only when called again', async (_, stepDown) => {
  const { clock, process, warnings } = sharedRig()
  const { holdfast, events } = process()
  const election = holdfast.election('e')
  const work = vi.fn(async (term: Term) => {
    await sleep(clock, 20)
    await stepDown(term)
  })
  for (const terms of [1, 2, 3]) {
    const outcome = watch(election.lead(work))
    await clock.advance(60_000)
    expect(outcome).toEqual({ settled: true })
    expect(work).toHaveBeenCalledTimes(terms)
    expect(await election.leader()).toBeNull()
  }
  expect(warnings).toEqual([])
  expect(events.filter((event) => event.startsWith('error'))).toEqual([])
})

it('retries after missing replicas, slow replies and a full queue, but not other errors', async () => {
  const { clock, process } = rig()
  const { engine, holdfast } = process()
  const failure = {
    engine: 'test',
    operation: 'acquire',
    lock: 'e',
    outcome: 'unknown',
    transient: false,
    problem: 'failed',
  } as const
  const replicas = new ReplicaError({ ...failure, min: 1, confirmed: 0, timeoutMs: 1 })
  const permanent = new EngineError({ ...failure, cause: new Error('NOPERM') })
  const full = Object.assign(new OverloadError('test', 'e', 'full'), { transient: false })
  const acquire = vi.spyOn(engine, 'acquire')
  for (const error of [replicas, new EngineError(failure), full, permanent, replicas])
    acquire.mockRejectedValueOnce(error)
  const failed = watch(holdfast.election('e').lead(() => 1))
  await clock.advance(4500)
  expect(failed.error).toBe(permanent)
  const retrying = holdfast.election('e').lead(() => 1)
  await holdfast.mutex('m').acquire()
  await expect(holdfast.election('m').lead(() => 1)).rejects.toThrow(ShapeError)
  await holdfast.close()
  expect(await retrying).toBeUndefined()
})

it.each([
  ['resolves if axios cancels a request', { code: 'ERR_CANCELED' }, undefined],
  [
    'rejects if the last flush times out in axios',
    {
      code: 'ERR_CANCELED',
      config: { signal: AbortSignal.abort(new DOMException('', 'TimeoutError')) },
    },
    expect.objectContaining({ code: 'ERR_CANCELED' }),
  ],
  [
    'rejects if the last flush fails',
    { code: 'ECONNRESET' },
    expect.objectContaining({ code: 'ECONNRESET' }),
  ],
])('%s during a shutdown', async (_, details, error) => {
  const { clock, process } = rig()
  const { holdfast } = process()
  const leading = watch(
    holdfast.election('relay').lead(async ({ signal }) => {
      await new Promise((resolve) => signal.addEventListener('abort', resolve))
      throw Object.assign(new Error('failed'), details)
    }),
  )
  await clock.advance(10)
  await Promise.all([holdfast.close({ finishMs: 1000 }), clock.advance(10)])
  expect(leading).toEqual({ settled: true, error })
})

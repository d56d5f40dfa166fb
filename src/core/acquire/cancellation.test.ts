import { tracingChannel } from 'node:diagnostics_channel'
import { EngineError } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it, onTestFinished, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'

function setup() {
  const { clock, store, process } = rig()
  const engine = memory({ clock, store })
  const { holdfast } = process({ engine })
  const controller = new AbortController()
  const granted = vi.fn()
  holdfast.on('granted', granted)
  const acquire = () => watch(holdfast.mutex('m').acquire({ signal: controller.signal }))
  const cancel = () => controller.abort('cancelled')
  return { clock, store, engine, holdfast, other: process().holdfast, granted, acquire, cancel }
}

describe('a call that is cancelled in the middle of a step', () => {
  it('releases a grant whose claim was being sent', async () => {
    const { clock, store, engine, granted, acquire, cancel } = setup()
    const send = engine.acquire.bind(engine)
    engine.acquire = (claim) => {
      cancel()
      return send(claim)
    }
    const call = acquire()
    await clock.advance(0)
    expect([call.error, store.size.locks]).toEqual(['cancelled', 0])
    expect(granted).not.toHaveBeenCalled()
  })

  it('releases a grant whose reply was being reported', async () => {
    const { clock, store, engine, holdfast, granted, acquire, cancel } = setup()
    const failure = { engine: 'test', operation: 'acquire', outcome: 'none' } as const
    vi.spyOn(engine, 'acquire').mockRejectedValueOnce(
      new EngineError({ ...failure, transient: true, problem: 'unreachable' }),
    )
    holdfast.on('resumed', cancel)
    const call = acquire()
    await clock.advance(100)
    expect([call.error, store.size.locks]).toEqual(['cancelled', 0])
    expect(granted).not.toHaveBeenCalled()
  })

  it('leaves the queue that it was reported to have joined', async () => {
    const { clock, engine, holdfast, other, acquire, cancel } = setup()
    await other.mutex('m').acquire()
    const wait = vi.spyOn(engine, 'wait')
    holdfast.on('waiting', cancel)
    const call = acquire()
    await clock.advance(0)
    expect([call.error, (await other.inspect('m'))?.waiting]).toEqual(['cancelled', 0])
    expect(wait).not.toHaveBeenCalled()
  })

  it('ends once if close() reaches it afterwards', async () => {
    const { clock, holdfast } = setup()
    const mutex = holdfast.mutex('m', { handover: true })
    await mutex.acquire()
    const controller = new AbortController()
    const onEnd = vi.fn(() => controller.abort('cancelled'))
    const { asyncEnd } = tracingChannel('holdfast:acquire')
    asyncEnd.subscribe(onEnd)
    onTestFinished(() => asyncEnd.unsubscribe(onEnd))
    const calls = [watch(mutex.acquire()), watch(mutex.acquire({ signal: controller.signal }))]
    watch(holdfast.close())
    await clock.advance(0)
    expect(calls.map(({ error }) => error)).toMatchObject([
      { code: 'HOLDFAST_CLOSED' },
      'cancelled',
    ])
    expect(onEnd).toHaveBeenCalledTimes(2)
  })
})

it('lists the leases of parent processes in the entry of a waiting call', async () => {
  const { clock, engine, holdfast, other, acquire } = setup()
  await other.mutex('m').acquire()
  holdfast.runtime.inheritedHolds = [{ name: 'parent', identity: 'abc' }]
  acquire()
  await clock.advance(0)
  expect((await engine.inspect('m'))?.waiters[0]?.about).toContain('"holds":[["parent","abc"]]')
})

it('keeps the process alive while it recovers a grant that arrived expired', async () => {
  const { clock, engine, acquire } = setup()
  const send = engine.acquire.bind(engine)
  engine.acquire = async (claim) => ({ ...(await send(claim)), deadline: clock.now() })
  const renew = engine.renew.bind(engine)
  const setTimer = clock.setTimer.bind(clock)
  const awaited = new Set<object>()
  clock.setTimer = (action, ms, isAwaited?: boolean) => {
    const timer = setTimer(action, ms)
    if (isAwaited) awaited.add(timer)
    const cancel = () => {
      awaited.delete(timer)
      timer.cancel()
    }
    return { cancel }
  }
  let awaitedAtPoll = 0
  engine.renew = (entries) => {
    awaitedAtPoll = awaited.size
    return renew(entries)
  }
  const call = acquire()
  await clock.advance(0)
  expect([call.value?.held, awaitedAtPoll, awaited.size]).toEqual([true, 1, 0])
})

// @module-tag isolated
// `Caller`, `Turns` and `CallGroup` each implement waiting, so all of them get the same tests.
import { AsyncLocalStorage } from 'node:async_hooks'
import type { AcquireOptions, Holdfast, HoldfastOptions } from 'holdfast'
import { describe, expect, it, vi } from 'vitest'
import { countReachable } from '../../test/support/reachable.ts'
import { rig, watch } from '../../test/support/simulation/rig.ts'
import { sleep } from './contract/clock.ts'

type Call = (holdfast: Holdfast, work: () => unknown, options?: AcquireOptions) => Promise<unknown>

const CALLS = {
  run: (holdfast, work, options) => holdfast.mutex('m').run(work, options),
  handover: (holdfast, work, options) => holdfast.mutex('m', { handover: true }).run(work, options),
  once: (holdfast, work, options) => holdfast.once('m', work, options),
  getOrCreate: (holdfast, create, options) =>
    holdfast.mutex('m').getOrCreate({ get: () => null, create }, options),
} satisfies Record<string, Call>

const HOLD_MS = 20_000

/** Starts a holder. `wait` makes a call of the same kind. */
function contend(call: Call, where = 'the same', settings?: HoldfastOptions) {
  const { clock, process } = rig()
  const { holdfast } = process(settings)
  const holder = where === 'the same' ? holdfast : process().holdfast
  const first = watch(call(holder, () => sleep(clock, HOLD_MS).then(() => 'done')))
  const work = vi.fn(() => 'done')
  const wait = (options?: AcquireOptions) => watch(call(holdfast, work, options))
  return { clock, holdfast, first, work, wait }
}

describe.each(Object.entries<Call>(CALLS))('%s', (_, call) => {
  describe.each(['the same', 'another'])('behind a holder in %s process', (where) => {
    it('times out on time, names the holder, and leaves later calls waiting', async () => {
      const { clock, holdfast, work, wait } = contend(call, where)
      await clock.advance(10)
      const [brief, patient] = [wait({ timeoutMs: 1000 }), wait()]
      await clock.advance(999)
      expect(brief.settled).toBe(false)
      await clock.advance(2)
      const { identity } = (await holdfast.engine.inspect('m'))!.holders[0]!
      expect(brief.error).toMatchObject({ name: 'AcquireTimeoutError', occupant: { identity } })
      expect(work).not.toHaveBeenCalled()
      await clock.advance(HOLD_MS)
      expect(patient.value).toBe('done')
    })

    it("rejects with its signal's reason, and never starts its work", async () => {
      const { clock, holdfast, first, work, wait } = contend(call, where)
      await clock.advance(10)
      const controller = new AbortController()
      const waiting = wait({ signal: controller.signal })
      await clock.advance(10)
      controller.abort('disconnected')
      const late = wait({ signal: controller.signal })
      await clock.advance(0)
      expect([waiting.error, late.error]).toEqual(['disconnected', 'disconnected'])
      await clock.advance(HOLD_MS)
      expect([first.value, work.mock.calls, await holdfast.inspect('m')]).toEqual([
        'done',
        [],
        null,
      ])
    })

    it('rejects at close', async () => {
      const { clock, holdfast, work, wait } = contend(call, where)
      await clock.advance(10)
      const calls = [wait(), wait()]
      await clock.advance(10)
      await Promise.all([holdfast.close(), clock.advance(10)])
      for (const { error } of calls) expect(error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
      expect(work).not.toHaveBeenCalled()
    })

    it.each(['timeout', 'abort'])('retains no call after its %s', async (ending) => {
      const { clock, holdfast, first, wait } = contend(call, where)
      const storage = new AsyncLocalStorage<object>()
      const references: WeakRef<object>[] = []
      let rejections = 0
      const request = (): void => {
        const body = {}
        references.push(new WeakRef(body))
        const controller = new AbortController()
        if (ending === 'abort') clock.setTimer(() => controller.abort('disconnected'), 50)
        const options = { timeoutMs: 100, signal: controller.signal }
        storage.run(body, () => call(holdfast, () => body, options)).catch(() => rejections++)
      }
      // Shared timers and queue entries keep the context of the call that has created them.
      const patient = [wait(), wait()]
      // The first wave already waits when the holder starts.
      for (let wave = 0; wave < 2; wave++) {
        for (let count = 0; count < 10; count++) request()
        await clock.advance(5000)
      }
      expect([rejections, await countReachable(references)]).toEqual([20, 0])
      await clock.advance(HOLD_MS)
      for (const { value } of [first, ...patient]) expect(value).toBe('done')
    })
  })
})

describe.each([
  { name: 'run', refused: 15, afterBlock: { blockedMs: 2000 }, waitsAtClose: false },
  { name: 'handover', refused: 15, afterBlock: { blockedMs: 2000 }, waitsAtClose: false },
  { name: 'once', refused: 15, afterBlock: undefined, waitsAtClose: true },
  { name: 'getOrCreate', refused: 0, afterBlock: { blockedMs: 0 }, waitsAtClose: true },
] as const)('differences of $name behind a local holder', (row) => {
  const call = CALLS[row.name]

  it(`refuses ${row.refused} of 20 calls with maxPendingCalls: 5`, async () => {
    const { clock, wait } = contend(call, 'the same', { maxPendingCalls: 5 })
    await clock.advance(10)
    const calls = Array.from({ length: 20 }, () => wait({ timeoutMs: 60_000 }))
    await clock.advance(HOLD_MS)
    const errors = calls.filter(({ value }) => value !== 'done').map(({ error }) => error)
    expect(errors).toMatchObject(Array(row.refused).fill({ name: 'OverloadError' }))
  })

  it(`${row.afterBlock ? 'counts' : 'excludes'} blocked time in its timeout`, async () => {
    const { clock, wait } = contend(call)
    Object.assign(clock, { blockedMs: (now: number) => (now > 2500 ? 2000 : 0) })
    await clock.advance(10)
    const waiting = wait({ timeoutMs: 3000 })
    await clock.advance(3200)
    expect(waiting.error).toEqual(row.afterBlock && expect.objectContaining(row.afterBlock))
    await clock.advance(2000)
    expect(waiting.error).toMatchObject({ name: 'AcquireTimeoutError' })
  })

  it(`${row.waitsAtClose ? 'waits for the holder' : 'rejects at once'} in a graceful close`, async () => {
    const { clock, holdfast, wait } = contend(call)
    await clock.advance(10)
    const waiting = wait()
    await clock.advance(10)
    const closing = holdfast.close({ finishMs: 60_000 })
    await clock.advance(1000)
    expect(waiting.settled).toBe(!row.waitsAtClose)
    await Promise.all([closing, clock.advance(HOLD_MS)])
    expect(waiting.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })
})

it('fills a cold cache once for a burst above maxPendingCalls', async () => {
  const { clock, process } = rig()
  const mutex = process({ maxPendingCalls: 20 }).holdfast.mutex('m')
  const query = vi.fn(() => sleep(clock, 100).then(() => 'rows'))
  const source = { get: () => null, create: query, fallback: query }
  const burst = watch(Promise.all(Array.from({ length: 50 }, () => mutex.getOrCreate(source))))
  await clock.advance(200)
  expect(burst.value).toEqual(Array(50).fill('rows'))
  expect(query).toHaveBeenCalledOnce()
})

it('times getOrCreate out between its grant and the start of its work', async () => {
  const { clock, process } = rig()
  const { holdfast } = process()
  // Other callbacks are ahead at the gate.
  vi.spyOn(holdfast.runtime.gate, 'enter').mockImplementationOnce(() => sleep(clock, 200))
  const create = vi.fn()
  const waiting = watch(CALLS.getOrCreate(holdfast, create, { timeoutMs: 100 }))
  await clock.advance(300)
  expect(waiting.error).toMatchObject({ name: 'AcquireTimeoutError', occupant: undefined })
  expect([create.mock.calls, await holdfast.inspect('m')]).toEqual([[], null])
})

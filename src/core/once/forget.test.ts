import { describe, expect, it, vi } from 'vitest'
import { rig, watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'
import type { Records } from '../contract/engine.ts'
import { EngineError } from '../contract/errors.ts'

function setUp() {
  const { clock, process } = rig()
  const { holdfast: a, engine } = process()
  const settle = async <T>(promise: Promise<T>, ms = 100): Promise<T> => {
    watch(promise)
    await clock.advance(ms)
    return await promise
  }
  return { clock, a, b: process().holdfast, engine, records: engine.records as Records, settle }
}

const outage = () =>
  new EngineError({
    engine: 'test',
    operation: 'record',
    problem: 'the server is unreachable',
    outcome: 'none',
    transient: true,
  })

describe('forgetResult', () => {
  it('lets the next call run its work, whatever its fingerprint', async () => {
    const { a, b, settle } = setUp()
    await b.once('k', () => 1, { fingerprint: 'first' })
    expect(await settle(a.forgetResult('k'))).toBe(true)
    expect(await a.forgetResult('k')).toBe(false)
    expect(await b.once('k', () => 2)).toBe(2)
  })

  it('retries the purge, and rejects if the engine refuses it', async () => {
    const { a, records, settle } = setUp()
    records.purge = vi.fn().mockRejectedValueOnce(outage()).mockResolvedValue(false)
    await expect(settle(a.forgetResult('k'), 2000)).rejects.toMatchObject({ reason: 'refused' })
  })

  it('stores nothing but the old result, which is all that earlier versions understand', async () => {
    const { a, records, settle } = setUp()
    await a.once('k', () => 1)
    const { value } = await records.read('result', 'k')
    const write = vi.spyOn(records, 'write')
    await settle(a.forgetResult('k'))
    expect(write.mock.calls.map(([, record]) => record.value)).toEqual([value])
  })

  it('waits for work in progress, whose caller keeps its result', async () => {
    const { clock, a, b, settle } = setUp()
    const working = b.once('k', () => sleep(clock, 1000).then(() => 1))
    await clock.advance(10)
    await expect(settle(a.forgetResult('k', { timeoutMs: 50 }))).rejects.toMatchObject({
      code: 'HOLDFAST_ACQUIRE_TIMEOUT',
    })
    expect(await settle(a.forgetResult('k'), 1000)).toBe(true)
    expect(await working).toBe(1)
    expect(await b.once('k', () => 2)).toBe(2)
  })

  it('drops a result that is kept in memory because its write failed', async () => {
    const { clock, a, records, settle } = setUp()
    const write = vi.spyOn(records, 'write').mockResolvedValue(false)
    await expect(settle(a.once('k', () => 1))).rejects.toThrow()
    write.mockRestore()
    expect(await settle(a.forgetResult('k'), 10)).toBe(true)
    await clock.advance(60_000)
    expect(await a.once('k', () => 2)).toBe(2)
  })

  it.for(['the old result', 'an error'])(
    'does not let a later call join a slow read that returns %s',
    async (reply) => {
      const { clock, a, records, settle } = setUp()
      await a.once('k', () => 1)
      const old = await records.read('result', 'k')
      vi.spyOn(records, 'read').mockImplementationOnce(async () => {
        await sleep(clock, 500)
        if (reply === 'an error') throw new Error('broken')
        return old
      })
      watch(a.once('k', () => 0))
      const next = a.forgetResult('k').then(() => a.once('k', () => 2))
      expect(await settle(next, 1000)).toBe(2)
    },
  )

  it('does not report a lost lease if close() interrupts the write', async () => {
    const { a, records, settle } = setUp()
    await a.once('k', () => 1)
    vi.spyOn(records, 'write').mockImplementation(() => a.close().then(() => false))
    await expect(settle(a.forgetResult('k'))).rejects.toMatchObject({ code: 'HOLDFAST_CLOSED' })
  })

  it('rejects if the engine refuses the write or stays unreachable', async () => {
    const { a, records, settle } = setUp()
    await a.once('k', () => 1)
    const write = vi.spyOn(records, 'write').mockResolvedValue(false)
    await expect(settle(a.forgetResult('k'))).rejects.toMatchObject({ reason: 'refused' })
    write.mockRejectedValue(outage())
    await expect(settle(a.forgetResult('k'), 6000)).rejects.toThrow(EngineError)
    expect(await a.once('k', () => 2)).toBe(1)
  })

  it('rejects inside the work of the same key', async () => {
    const { a } = setUp()
    await expect(a.once('k', () => a.forgetResult('k'))).rejects.toThrow(
      'forgetResult("k") would wait for itself',
    )
  })
})

describe('onReplay', () => {
  it('is called for every caller but the one whose work produced the result', async () => {
    const { clock, a, b, settle } = setUp()
    const replayed: number[] = []
    const call = (holdfast: typeof a, index: number) =>
      holdfast.once('k', () => sleep(clock, 10), { onReplay: () => replayed.push(index) })
    await settle(Promise.all([a, a, b].map(call)))
    await call(a, 3)
    expect(replayed.sort((x, y) => x - y)).toEqual([1, 2, 3])
  })

  it('must be a function, and rejects the call if it throws', async () => {
    const { a } = setUp()
    await expect(a.once('k', () => 1, { onReplay: true as never })).rejects.toThrow(TypeError)
    await a.once('k', () => 1)
    const onReplay = () => {
      throw new Error('seen before')
    }
    await expect(a.once('k', () => 1, { onReplay })).rejects.toThrow('seen before')
  })
})

describe('inspectResult', () => {
  it('reports the expiry, counted from the end of the work', async () => {
    const { clock, a, records, settle } = setUp()
    expect(await a.inspectResult('k')).toBeNull()
    await clock.advance(700)
    const { nowMs } = await records.read('result', 'k')
    await settle(a.once('k', () => sleep(clock, 40), { keepMs: 5000 }))
    expect(await a.inspectResult('k')).toEqual({ expiresAt: nowMs + 5040 })
  })

  it('reports no expiry for a result of an earlier version', async () => {
    const { a, records } = setUp()
    vi.spyOn(records, 'read').mockResolvedValue({ value: '{"value":1}', nowMs: 0 })
    expect(await a.inspectResult('k')).toEqual({ expiresAt: null })
  })
})

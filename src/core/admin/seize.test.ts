import { describe, expect, it } from 'vitest'
import { type Process, rig, watch } from '../../../test/support/simulation/rig.ts'
import { DEFAULT_LEASE } from '../options/options.ts'
import { seize } from './seize.ts'

function entryOf({ holdfast }: Process, name = 'm') {
  const { runtime } = holdfast
  return runtime.createEntry(holdfast.mutex(name).request(runtime, undefined))
}

describe('seize', () => {
  it('bypasses waiters, and notifies a holder in the same Holdfast immediately', async () => {
    const { clock, process } = rig()
    const one = process()
    const held = await one.holdfast.mutex('m').acquire()
    const waiting = watch(one.holdfast.mutex('m').acquire())
    await clock.advance(10)
    const seized = await seize(one.holdfast.runtime, entryOf(one), DEFAULT_LEASE)
    expect(held.state).toBe('lost')
    expect(one.events).toContain('lost: refused')
    expect(seized.fence).toBeGreaterThan(held.fence)
    expect(waiting.settled).toBe(false)
    await seized.release()
    await clock.advance(10)
    expect(waiting.value?.held).toBe(true)
  })

  it('retries if another caller seized the lock in the meantime', async () => {
    const { clock, process } = rig()
    const [one, two, three] = [process(), process(), process()]
    await one.holdfast.mutex('m').acquire()
    // The second caller sees the state from before the first one seized the lock.
    const { engine } = three
    const inspect = engine.inspect.bind(engine)
    const before = await inspect('m')
    let inspections = 0
    Object.assign(engine, {
      inspect: async () => (inspections++ === 0 ? before : await inspect('m')),
    })
    const first = watch(seize(two.holdfast.runtime, entryOf(two), DEFAULT_LEASE))
    const second = watch(seize(three.holdfast.runtime, entryOf(three), DEFAULT_LEASE))
    await clock.advance(500)
    expect(first.settled).toBe(true)
    expect(second.value?.held).toBe(true)
    await clock.advance(7000)
    expect(first.value?.held).toBe(false)
  })

  it('retries if the first inspection finds no holder', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    await one.holdfast.mutex('m').acquire()
    const { engine } = two
    const inspect = engine.inspect.bind(engine)
    let inspections = 0
    Object.assign(engine, {
      inspect: async () => (inspections++ === 0 ? null : await inspect('m')),
    })
    const seized = watch(seize(two.holdfast.runtime, entryOf(two), DEFAULT_LEASE))
    await clock.advance(500)
    expect(seized.value?.held).toBe(true)
    expect(inspections).toBeGreaterThan(1)
  })

  it('stops retrying if it finds its own grant, whose notification was lost', async () => {
    const { clock, process } = rig()
    const one = process()
    const two = process({ plan: [{ operations: ['push'], loseRequest: 1 }] })
    const held = await one.holdfast.mutex('m').acquire()
    const { engine } = two
    const inspect = engine.inspect.bind(engine)
    // The holder releases during the inspection, which then reports the next holder.
    Object.assign(engine, {
      inspect: async () => {
        await held.release()
        return await inspect('m')
      },
    })
    const seized = watch(seize(two.holdfast.runtime, entryOf(two), DEFAULT_LEASE))
    await clock.advance(5000)
    expect(seized.value?.held).toBe(true)
  })

  it('does not force-release its own grant if it arrives during the inspection', async () => {
    const { clock, process } = rig()
    const [one, two] = [process(), process()]
    const held = await one.holdfast.mutex('m').acquire()
    const { engine } = two
    const inspect = engine.inspect.bind(engine)
    // The holder releases during the inspection, which then reports the next holder.
    Object.assign(engine, {
      inspect: async () => {
        await held.release()
        return await inspect('m')
      },
    })
    const seized = watch(seize(two.holdfast.runtime, entryOf(two), DEFAULT_LEASE))
    await clock.advance(500)
    expect(seized.value?.held).toBe(true)
  })

  it('leaves no queue entry if the inspection fails', async () => {
    const { clock, process, store } = rig()
    const one = process()
    const held = await one.holdfast.mutex('m').acquire({ ttlMs: 30_000 })
    const two = process({ plan: [{ operations: ['inspect'], refuse: 1 }] })
    const seized = watch(seize(two.holdfast.runtime, entryOf(two), DEFAULT_LEASE))
    await clock.advance(20_000)
    expect(seized.error).toMatchObject({ code: 'HOLDFAST_ENGINE_FAILED', operation: 'inspect' })
    expect(held.held).toBe(true)
    await held.release()
    expect(store.size.locks).toBe(0)
  })

  it('rejects if the Holdfast is closed', async () => {
    const { clock, process } = rig()
    const one = process()
    await one.holdfast.mutex('m').acquire({ ttlMs: 30_000 })
    const two = process()
    Object.assign(two.engine, { release: async () => false })
    const seized = watch(seize(two.holdfast.runtime, entryOf(two), DEFAULT_LEASE))
    await clock.advance(200)
    expect(seized.settled).toBe(false)
    await two.holdfast.close()
    await clock.advance(200)
    expect(seized.error).toMatchObject({ code: 'HOLDFAST_CLOSED' })
    expect(two.events.filter((each) => each.startsWith('error'))).toEqual([])
  })
})

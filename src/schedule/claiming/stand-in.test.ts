import { describe, expect, it } from 'vitest'
import { CALLBACKS, sharedRig } from '../../../test/support/callbacks.ts'
import { watch } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../../core/contract/clock.ts'

const OUTAGES = [5000, 40_000].map((fromMs) => ({ fromMs, untilMs: fromMs + 12_000, refuse: 1 }))

const JOBS = Object.entries(CALLBACKS).filter(([kind]) => /schedule|runTick/.test(kind))

describe.each(JOBS)('%s', (_, call) => {
  async function outlive(workMs: number, plan = OUTAGES.slice(0, 1)) {
    const { clock, process } = sharedRig()
    const { holdfast } = process({ plan })
    const other = process().holdfast
    let calls = 0
    const work = () => (calls++ === 0 ? sleep(clock, workMs) : undefined)
    watch(Promise.resolve(call(holdfast, work)))
    await clock.advance(20_000)
    const isStoodIn = async () =>
      (await other.inspect('m'))?.holders[0]?.about.standsInFor !== undefined
    return { clock, other, isStoodIn }
  }

  it('holds the mutex again after each outage, until the function settles', async () => {
    const { clock, isStoodIn } = await outlive(60_000, OUTAGES)
    expect(await isStoodIn()).toBe(true)
    await clock.advance(35_000)
    expect(await isStoodIn()).toBe(true)
    await clock.advance(7000)
    expect(await isStoodIn()).toBe(false)
  })

  it('takes none for a function that ended before its lease did', async () => {
    const { isStoodIn } = await outlive(7000)
    expect(await isStoodIn()).toBe(false)
  })

  it('lets go of a hung function after a minute', async () => {
    const { clock, isStoodIn } = await outlive(1e9)
    await clock.advance(60_000)
    expect(await isStoodIn()).toBe(false)
  })

  it('does not return after a forced release', async () => {
    const { clock, other, isStoodIn } = await outlive(1e9)
    await other.forceRelease('m')
    await clock.advance(5000)
    expect(await isStoodIn()).toBe(false)
  })
})

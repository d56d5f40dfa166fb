import type { Engine } from 'holdfast'
import { memory } from 'holdfast/memory'
import { describe, expect, it } from 'vitest'
import { type Process, type Rig, rig } from '../../../test/support/simulation/rig.ts'
import { sleep } from '../contract/clock.ts'

/** Every renewal runs at once, times out after a second, and is reported after `delayMs`. */
function delayed(delayMs: number): Process & Pick<Rig, 'clock'> {
  const { clock, store, process } = rig()
  const inner = memory({ clock, store })
  const renew: Engine['renew'] = async (entries, onStatus) => {
    const statuses = await inner.renew(entries)
    clock.setTimer(() => {
      for (const [index, status] of statuses.entries()) onStatus?.(index, status)
    }, delayMs)
    await sleep(clock, 1000)
    throw new Error('timed out')
  }
  return { clock, ...process({ engine: Object.assign(memory({ clock, store }), { renew }) }) }
}

describe('a renewal reply that arrives after its timeout', () => {
  it.each([1400, 6000])(
    'extends the lease from the time of the request (delay: %i ms)',
    async (delayMs) => {
      const { clock, holdfast } = delayed(delayMs)
      const lease = await holdfast.mutex('m').acquire()
      await clock.advance(60_000)
      expect(lease.held).toBe(true)
      expect(lease.remainingMs).toBeLessThan(10_000 - delayMs)
    },
  )

  it('causes no jeopardy if the status was reported before the call failed', async () => {
    const { clock, holdfast, events } = delayed(500)
    await holdfast.mutex('m').acquire()
    await clock.advance(30_000)
    expect(events).toEqual(['granted: m'])
  })

  it('does not revive an expired lease', async () => {
    const { clock, holdfast, events } = delayed(7000)
    const lease = await holdfast.mutex('m').acquire()
    await clock.advance(11_000)
    expect(lease.held).toBe(false)
    expect(events).toEqual(['granted: m', 'jeopardy: m', 'lost: expired'])
  })

  it('does not revive a released lease', async () => {
    const { clock, holdfast } = delayed(3000)
    const lease = await holdfast.mutex('m').acquire()
    await clock.advance(5000)
    await lease.release()
    await clock.advance(5000)
    expect(lease.state).toBe('released')
  })
})

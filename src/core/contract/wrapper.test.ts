import { describe, expect, it, vi } from 'vitest'
import { memory } from '../../engines/memory/index.ts'
import { readOnlyEngine } from '../../engines/shared/read-only.ts'
import { faultyEngine } from '../../testing/faulty-engine.ts'
import { SimulatedClock, seededRandom } from '../../testing/time/simulated-clock.ts'
import type { Engine } from './engine.ts'

const clock = new SimulatedClock()
const faulty = (engine: Engine) =>
  faultyEngine(engine, { clock, random: seededRandom(1), plan: [] })

describe.each([
  ['faultyEngine', faulty],
  ['readOnlyEngine', readOnlyEngine],
])('%s', (_, wrap) => {
  it('keeps the capabilities of its engine', async () => {
    const onLoss = vi.fn()
    const findings = [{ code: 'example' }]
    const extras = { detectsDeadHolders: true, onLoss, diagnose: async () => findings }
    const engine = Object.assign(memory({ clock }), extras)
    const wrapper = wrap(engine)
    expect(wrapper).toMatchObject({ detectsDeadHolders: true, clock })
    expect(await wrapper.diagnose?.({} as never)).toBe(findings)
    expect(await wrapper.origin?.()).toBe(await engine.origin?.())
    const listener = () => {}
    wrapper.onLoss?.(listener)
    expect(onLoss).toHaveBeenCalledWith(listener)
  })

  it('adds no capability, and follows a location that changes', () => {
    const engine = memory({ clock })
    const wrapper = wrap(engine)
    expect(wrapper).toMatchObject({ onLoss: undefined, connectRemainingMs: undefined })
    Object.assign(engine, { storageLocation: { address: 'later' } })
    expect(wrapper.storageLocation).toEqual({ address: 'later' })
  })
})

import { describe, expect, it, vi } from 'vitest'
import { SERVER } from '../../connect/capabilities.ts'
import { lazyEngine } from '../../connect/lazy-engine.ts'
import { withNamespace } from '../../connect/namespaced-engine.ts'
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

it('keeps the connection methods of an engine in a namespace', async () => {
  const whenConnected = vi.fn()
  await withNamespace(Object.assign(memory(), { whenConnected }), 'staging').whenConnected?.()
  expect(whenConnected).toHaveBeenCalledOnce()
})

it('gives a lazy engine every member except those for connecting and for quorum nodes', () => {
  const defaults = { defaultTtlMs: 1, defaultRequestTimeoutMs: 1 }
  const facts = { detectsDeadHolders: false, combinesReads: false, ...defaults }
  const loader = { name: 'lazy', maxWaitMs: 1, load: vi.fn(), onConnect: vi.fn() }
  const members = Object.entries(lazyEngine({ ...SERVER, ...facts, ...loader }))
  expect(members.filter(([, value]) => value === undefined).map(([key]) => key)).toEqual([
    'storageLocation',
    'whenConnected',
    'connectRemainingMs',
    'fenceMicros',
    'origin',
    'enlist',
  ])
})

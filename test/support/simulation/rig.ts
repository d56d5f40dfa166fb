import {
  createHoldfast,
  type Engine,
  type Holdfast,
  type HoldfastEvents,
  type HoldfastOptions,
} from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import type { FaultPlan } from '../../../src/testing/faulty-engine.ts'
import { SimulatedClock, seededRandom } from '../../../src/testing/time/simulated-clock.ts'
import { checkedFaultyEngine } from '../faults/plans.ts'

/** A simulated clock and store, shared by any number of simulated processes. */
export interface Rig {
  readonly clock: SimulatedClock
  readonly store: MemoryStore
  /** Creates a process on the store. `plan` injects faults into its calls. */
  readonly process: (options?: HoldfastOptions & { plan?: FaultPlan; engine?: Engine }) => Process
}

/** A Holdfast and the events that it emitted. */
export interface Process {
  readonly holdfast: Holdfast
  readonly engine: Engine
  /** The events in order, each as "name" or "name: detail". */
  readonly events: string[]
}

export function rig(seed = 1): Rig {
  const clock = new SimulatedClock()
  const random = seededRandom(seed)
  const store = new MemoryStore({ clock, nowMicros: () => 1_000_000 + clock.now() * 1000 })
  return {
    clock,
    store,
    process: ({ plan = [], engine: own, ...options } = {}) => {
      const engine = own ?? checkedFaultyEngine(memory({ clock, store }), { random, clock, plan })
      const holdfast = createHoldfast({ engine, clock, random, ...options })
      return { holdfast, engine, events: record(holdfast) }
    },
  }
}

function record(holdfast: Holdfast): string[] {
  const events: string[] = []
  const note = <K extends keyof HoldfastEvents>(
    event: K,
    detail: (event: HoldfastEvents[K]) => string,
  ) => holdfast.on(event, (each) => events.push(`${event}${detail(each)}`))
  note('waiting', ({ name, ahead }) => `: ${name} ${ahead} ahead`)
  note('stalled', ({ name }) => `: ${name}`)
  note('resumed', ({ name }) => `: ${name}`)
  note('granted', ({ lease }) => `: ${lease.name}`)
  note('jeopardy', ({ lease }) => `: ${lease.name}`)
  note('secured', ({ lease }) => `: ${lease.name}`)
  note('lost', ({ error }) => `: ${error.reason}`)
  note('released', ({ lease }) => `: ${lease.name}`)
  note('error', ({ error }) => `: ${error instanceof Error ? error.message : String(error)}`)
  return events
}

/** The state of a promise, readable without awaiting it. */
export interface Outcome<T> {
  value?: T
  error?: unknown
  readonly settled: boolean
}

export function watch<T>(promise: Promise<T>): Outcome<T> {
  const outcome: { value?: T; error?: unknown; settled: boolean } = { settled: false }
  promise.then(
    (value) => Object.assign(outcome, { value, settled: true }),
    (error: unknown) => Object.assign(outcome, { error, settled: true }),
  )
  return outcome
}

import type { Clock } from '../../core/contract/clock.ts'
import type { Engine } from '../../core/contract/engine.ts'
import { ownClock, wallMicros } from '../../system/clock.ts'
import { MemoryEngine } from './engine.ts'
import { MemoryStore } from './store.ts'

/**
 * Under which the stores of a process are found by every copy of Holdfast in it: a bundler or a hot
 * reload loads several, and two that did not share would both grant. The number changes with what
 * an engine asks of a store.
 */
const KEY: symbol = Symbol.for('holdfast.memory.2')

/** A store, and how many engines are open on it. */
interface SharedStore {
  readonly store: MemoryStore
  engines: number
}

interface Stores {
  plain: SharedStore | undefined
  /** A test may bring a time of its own. */
  readonly byClock: WeakMap<Clock, SharedStore>
  /** Larger than every fence of a store that is gone. */
  floorMicros: number
}

/** More grants than a process makes in the millisecond that its calendar counts by. */
const MOST_GRANTS = 1000

/**
 * An engine on the one store of this process, or of those in it who go by this clock. The store
 * goes with the last engine that is closed: what a minimum hold keeps taken in one test must not
 * keep the next one out.
 */
export function sharedMemory(clock?: Clock): Engine {
  const global = globalThis as { [KEY]?: Stores }
  global[KEY] ??= { plain: undefined, byClock: new WeakMap(), floorMicros: 0 }
  const stores = global[KEY]
  const nowMicros = () => Math.max(stores.floorMicros, wallMicros())
  const shared = (clock ? stores.byClock.get(clock) : stores.plain) ?? {
    store: new MemoryStore({ clock: clock ?? ownClock, nowMicros }),
    engines: 0,
  }
  if (clock === undefined) stores.plain = shared
  else stores.byClock.set(clock, shared)
  shared.engines += 1
  return new MemoryEngine({ store: shared.store }, () => {
    shared.engines -= 1
    if (shared.engines > 0) return
    stores.floorMicros = nowMicros() + MOST_GRANTS
    if (clock === undefined) stores.plain = undefined
    else stores.byClock.delete(clock)
  })
}

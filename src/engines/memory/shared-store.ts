import type { Clock } from '../../core/contract/clock.ts'
import type { Engine } from '../../core/contract/engine.ts'
import { inProcessClock, wallMicros } from '../../system/clock.ts'
import { MemoryEngine } from './engine.ts'
import { MemoryStore, wallClockOf } from './store.ts'

/**
 * Bundlers and hot reloading can load several copies of the package, which must share their stores
 * or they would each grant the same lock. The fields below and every store member that
 * `MemoryEngine` uses are therefore a versioned interface; the number is its version.
 */
const REGISTRY_KEY: symbol = Symbol.for('holdfast.memory.2')

/** A store and the number of open engines that use it. */
interface SharedStore {
  readonly store: MemoryStore
  engines: number
}

interface StoreRegistry {
  plain: SharedStore | undefined
  /** Stores for tests that supply a clock. `plain` is the store for the default clock. */
  readonly byClock: WeakMap<Clock, SharedStore>
  /** Larger than every fencing token that a discarded store issued. */
  floorMicros: number
}

/** Bounds how far fencing tokens can run ahead of the wall clock, which ticks in milliseconds. */
const MAX_GRANTS_PER_MS = 1000

/**
 * Creates an engine on the process-wide store for this clock. The store is discarded when its last
 * engine closes, so that a minimum hold from one test does not block the next.
 */
export function sharedMemory(clock?: Clock): Engine {
  const global = globalThis as { [REGISTRY_KEY]?: StoreRegistry }
  global[REGISTRY_KEY] ??= { plain: undefined, byClock: new WeakMap(), floorMicros: 0 }
  const registry = global[REGISTRY_KEY]
  const nowMicros = () => Math.max(registry.floorMicros, wallMicros())
  const shared = (clock ? registry.byClock.get(clock) : registry.plain) ?? {
    store: Object.assign(new MemoryStore({ clock: clock ?? inProcessClock, nowMicros }), {
      wallMs: wallClockOf(clock),
    }),
    engines: 0,
  }
  if (clock === undefined) registry.plain = shared
  else registry.byClock.set(clock, shared)
  shared.engines += 1
  return new MemoryEngine({ store: shared.store }, () => {
    shared.engines -= 1
    if (shared.engines > 0) return
    registry.floorMicros = nowMicros() + MAX_GRANTS_PER_MS
    if (clock === undefined) registry.plain = undefined
    else registry.byClock.delete(clock)
  })
}

import type { Clock } from '../core/contract/clock.ts'
import type { Engine, EngineWithClock, Guarantees } from '../core/contract/engine.ts'
import { FULL_GUARANTEES } from '../engines/shared/guarantees.ts'
import { readOnlyEngine } from '../engines/shared/read-only.ts'
import { programClock, systemClock } from '../system/clock.ts'
import type { ConnectOptions } from './options.ts'

/** What a Holdfast must know about an engine before its code is loaded. */
export interface Capabilities {
  readonly guarantees: Guarantees
  readonly hasRecords: boolean
  readonly detectsDeadHolders?: boolean
  /** See `concurrentReadsOf`. */
  readonly combinesReads?: boolean
  /** The same as `Engine.defaultTtlMs`. */
  readonly defaultTtlMs?: number
  /** The same as `Engine.defaultRequestTimeoutMs`. */
  readonly defaultRequestTimeoutMs?: number
  /** The clock of its deadlines, unless the options name another. */
  readonly clock: Clock
}

/** The capabilities of a server that supports everything. */
export const SERVER: Capabilities = {
  guarantees: FULL_GUARANTEES,
  hasRecords: true,
  clock: systemClock,
}

/** Blocks all writes if `readOnly` is set. */
export function restrict(engine: Engine, options: ConnectOptions): Engine {
  return options.readOnly ? readOnlyEngine(engine) : engine
}

/** The clock on which an engine measures its deadlines. */
export function clockOf(engine: Engine): Clock {
  const { clock } = engine as Partial<EngineWithClock>
  // A custom engine may have an unrelated property with this name.
  if (typeof clock?.now === 'function' && typeof clock.setTimer === 'function') return clock
  // A wrapper written before `EngineWithClock` may forward only the name of `memory()`.
  return engine.name === 'memory' ? programClock : systemClock
}

import type { Clock } from '../core/contract/clock.ts'
import type { Engine, EngineWithClock, Guarantees } from '../core/contract/engine.ts'
import { FULL_GUARANTEES, QUORUM_GUARANTEES } from '../engines/shared/guarantees.ts'
import { machineClock, programClock, systemClock } from '../system/clock.ts'
import type { EngineName } from './scheme.ts'

/** What a Holdfast must know about an engine before its code is loaded. */
export interface Capabilities {
  readonly guarantees: Guarantees
  readonly hasRecords: boolean
  readonly detectsDeadHolders?: boolean
  /** The clock of its deadlines, unless the options name another. */
  readonly clock: Clock
}

const SERVER: Capabilities = { guarantees: FULL_GUARANTEES, hasRecords: true, clock: systemClock }

/** The engines that are loaded on demand. */
export const CAPABILITIES: Readonly<Record<Exclude<EngineName, 'memory'>, Capabilities>> = {
  redis: SERVER,
  postgres: SERVER,
  sqlite: { ...SERVER, detectsDeadHolders: true, clock: machineClock },
  quorum: { ...SERVER, guarantees: QUORUM_GUARANTEES, hasRecords: false },
}

/** The clock on which an engine measures its deadlines. */
export function clockOf(engine: Engine): Clock {
  const { clock } = engine as Partial<EngineWithClock>
  // A custom engine may have an unrelated property with this name.
  if (typeof clock?.now === 'function' && typeof clock.setTimer === 'function') return clock
  // A wrapper written before `EngineWithClock` may forward only the name of `memory()`.
  return engine.name === 'memory' ? programClock : systemClock
}

import type { WaiterState } from '../../core/contract/engine.ts'

/**
 * The optional fields of a `WaiterState`. A ticket is the engine's time of arrival in microseconds,
 * so the waiting time needs no stored data and no client's clock. A stolen lock's ticket is 0.
 */
export function waiterDetails(
  ticket: number,
  nowUs: number,
  capacity: number | undefined,
  lockCapacity: number,
): Pick<WaiterState, 'waitedMs' | 'capacity'> {
  return {
    ...(ticket > 0 && { waitedMs: Math.max(0, Math.round((nowUs - ticket) / 1000)) }),
    ...(capacity !== undefined && capacity !== lockCapacity && { capacity }),
  }
}

import { ALL, type Shape } from '../contract/engine.ts'
import type { LeaseSettings } from '../options/options.ts'
import type { Runtime } from '../runtime/runtime.ts'
import { Lock } from './lock.ts'

const SHAPE: Shape = { kind: 'read-write', capacity: ALL }

/**
 * Admits any number of readers or one writer, in arrival order. A waiting writer blocks later
 * readers, and consecutive readers in the queue are granted together.
 */
export class ReadWriteLock {
  readonly name: string
  /** The shared lock. */
  readonly read: Lock
  /** The exclusive lock. */
  readonly write: Lock

  /** @internal */
  constructor(runtime: Runtime, name: string, settings: LeaseSettings) {
    this.name = name
    this.read = new Lock(runtime, { name, shape: SHAPE, permits: () => 1 }, settings)
    this.write = new Lock(runtime, { name, shape: SHAPE, permits: () => ALL }, settings)
  }
}

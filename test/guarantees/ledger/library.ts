import { createRequire } from 'node:module'
import { resolve } from 'node:path'
import type { createHoldfast } from 'holdfast'
import type { MemoryStore, memory } from 'holdfast/memory'
import type { NonRetryableError, schedule, scheduleEach } from 'holdfast/schedule'

/** The version of Holdfast under test. */
export interface Library {
  readonly createHoldfast: typeof createHoldfast
  readonly MemoryStore: typeof MemoryStore
  readonly memory: typeof memory
  readonly NonRetryableError: typeof NonRetryableError
  readonly schedule: typeof schedule
  readonly scheduleEach: typeof scheduleEach
}

/** Loads the package that has been built in this folder. */
export function loadBuild(folder: string): Library {
  const load = createRequire(resolve(folder, 'package.json'))
  return { ...load('holdfast'), ...load('holdfast/memory'), ...load('holdfast/schedule') }
}

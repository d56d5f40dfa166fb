import { createHoldfast } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'
import { NonRetryableError, schedule, scheduleEach } from 'holdfast/schedule'
import type { Library } from './library.ts'

/** The code in `src`, which only Vitest resolves these names to. */
export const SOURCES: Library = {
  createHoldfast,
  MemoryStore,
  memory,
  NonRetryableError,
  schedule,
  scheduleEach,
}

import type { Engine } from '../../core/contract/engine.ts'
import { checkOptionNames, optionNames } from '../../core/options/option-names.ts'
import { warn } from '../../system/warnings.ts'
import { MemoryEngine, type MemoryOptions } from './engine.ts'

export type { MemoryOptions } from './engine.ts'
export { MemoryStore, type MemoryStoreOptions } from './store.ts'

const OPTION_NAMES = optionNames<MemoryOptions>('memory', { clock: true, store: true })

/**
 * Creates an engine that stores its locks in this process, for tests and single-process programs.
 * Two engines share locks only if they are given the same `store`.
 *
 * @example
 * ```ts
 * const holdfast = createHoldfast({ engine: memory() })
 * await holdfast.mutex('report').run(() => buildReport())
 * ```
 */
export function memory(options: MemoryOptions = {}): Engine {
  checkOptionNames(options, OPTION_NAMES, warn)
  return new MemoryEngine(options)
}

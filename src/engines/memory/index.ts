import type { Engine } from '../../core/contract/engine.ts'
import { optionNames, warnUnknownOptions } from '../../core/options/option-names.ts'
import { warn } from '../../system/warnings.ts'
import { MemoryEngine, type MemoryOptions } from './engine.ts'

export type { MemoryOptions } from './engine.ts'
export { MemoryStore, type MemoryStoreOptions } from './store.ts'

const NAMES = optionNames<MemoryOptions>('memory', { clock: true, store: true })

/** An engine that keeps its locks in this process. Every call makes a process of its own. */
export function memory(options: MemoryOptions = {}): Engine {
  warnUnknownOptions(options, NAMES, warn)
  return new MemoryEngine(options)
}

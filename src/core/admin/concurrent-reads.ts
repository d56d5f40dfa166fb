import type { Engine } from '../contract/engine.ts'

/** The application's own calls may have to wait behind these reads. */
const SEPARATE_READS = 32
/** Each is two statements of PostgreSQL, which bounds the size of their replies. */
export const COMBINED_READS = 256
const COMBINED_HISTORIES = 64

interface CombiningEngine extends Engine {
  /** Set if concurrent reads share requests, and the engine keeps them from delaying other calls. */
  readonly combinesReads?: boolean | undefined
}

/** How many locks a report reads at once. */
export function concurrentReadsOf(engine: CombiningEngine): number {
  return engine.combinesReads === true ? COMBINED_READS : SEPARATE_READS
}

/** How many histories a report reads at once. */
export function concurrentHistoriesOf(engine: CombiningEngine): number {
  return engine.combinesReads === true ? COMBINED_HISTORIES : SEPARATE_READS
}

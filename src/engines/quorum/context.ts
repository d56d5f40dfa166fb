import type { Random } from '../../core/contract/clock.ts'
import type { WarningSource } from '../../core/warnings/log.ts'
import type { Cleaner } from './cleaner.ts'
import type { Node } from './voting/node.ts'
import type { RoundOptions } from './voting/round.ts'

/** What the operations of one quorum engine share. */
export interface QuorumContext extends RoundOptions {
  readonly nodes: readonly Node[]
  readonly majority: number
  readonly random: Random
  readonly cleaner: Cleaner
  readonly warnings: WarningSource
}

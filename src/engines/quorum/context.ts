import type { Random } from '../../core/contract/clock.ts'
import type { EntryStatus, QueueEntry } from '../../core/contract/engine.ts'
import type { Node } from './voting/node.ts'
import type { RoundLimits } from './voting/round.ts'

/** What all parts of one quorum share. */
export interface Parts extends RoundLimits {
  readonly nodes: readonly Node[]
  readonly majority: number
  readonly random: Random
  /**
   * Gives back in the background what a node holds for a place, once `call` has settled, and until
   * the node has answered. Resolves to whether the first try was answered: then nothing of it can
   * still be on its way.
   */
  readonly leave: (node: Node, place: QueueEntry, call?: Promise<EntryStatus>) => Promise<boolean>
}

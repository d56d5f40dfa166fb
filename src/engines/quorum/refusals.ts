import { isRefusedSetup } from '../../core/contract/failures.ts'
import { logWarning, type Warning } from '../../core/warnings/log.ts'
import { refusalWarning } from '../shared/refusal.ts'
import type { QuorumContext } from './context.ts'
import type { Node } from './voting/node.ts'

/** The error of a node that refuses its set-up, if the nodes that do not are too few for a majority. */
export function blockingRefusal(
  { nodes, majority }: QuorumContext,
  errors: readonly unknown[],
): Error | undefined {
  return errors.filter(isRefusedSetup)[nodes.length - majority] as Error | undefined
}

/** No call reports the refusal of a minority. Other errors are ignored. */
export function warnOfRefusal({ warnings }: QuorumContext, { name }: Node, error: unknown): void {
  const warning = refusalWarning(
    error,
    `The node ${name} of a quorum grants no lock.`,
    'The quorum tolerates one failure fewer.',
  )
  if (warning !== undefined) logWarning(warnings, { ...warning, subject: name } as Warning)
}

import type { Expectations, Finding } from '../../core/contract/finding.ts'
import type { QuorumContext } from './context.ts'
import { readError } from './errors.ts'
import { countOk, resultOf } from './voting/replies.ts'
import { collectReplies } from './voting/round.ts'

/** Collects the findings of all nodes, each prefixed with its node's name. */
export async function diagnoseNodes(
  context: QuorumContext,
  expected: Expectations,
): Promise<readonly Finding[]> {
  const { nodes, majority } = context
  const replies = await collectReplies(
    nodes,
    context,
    async ({ engine }) => await engine.diagnose?.(expected),
  )
  if (countOk(replies) < majority) throw readError(context, 'diagnose', replies)
  return nodes.flatMap(({ name, index }) => {
    const findings = resultOf(replies[index]) ?? []
    return findings.map((finding) => ({ ...finding, seen: `Node ${name}: ${finding.seen}` }))
  })
}

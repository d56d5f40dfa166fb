import type { Expectations, Finding } from '../../core/contract/finding.ts'
import type { Parts } from './context.ts'
import { refused } from './inspection.ts'
import { countAnswered } from './voting/replies.ts'
import { ask, type NodeAnswer } from './voting/round.ts'

/** What every node says of its surroundings, by the name of the node. */
export async function diagnoseAll(
  parts: Parts,
  expected: Expectations,
): Promise<readonly Finding[]> {
  const { nodes, majority } = parts
  const round = ask(
    nodes,
    parts,
    async ({ engine }) => (await engine.diagnose?.(expected)) ?? [],
    (answers, final): readonly NodeAnswer<readonly Finding[]>[] | undefined =>
      final ? [...answers] : undefined,
  )
  const answers = await round.decision
  if (countAnswered(answers) < majority) throw refused(parts, 'diagnose', undefined, answers)
  return nodes.flatMap(({ name }, index) => {
    const answer = answers[index]
    if (answer?.state !== 'answered') return []
    return answer.value.map((finding) => ({ ...finding, seen: `Node ${name}: ${finding.seen}` }))
  })
}

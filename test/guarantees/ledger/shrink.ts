import type { Story } from './story.ts'

/** Simplifies a story for as long as it still shows a fault. */
export async function shrink(
  story: Story,
  showsFault: (story: Story) => Promise<boolean>,
): Promise<Story> {
  for (const simpler of simplificationsOf(story)) {
    if (await showsFault(simpler)) return await shrink(simpler, showsFault)
  }
  return story
}

function* simplificationsOf(story: Story): Generator<Story> {
  const { incidents, workers } = story
  for (const index of incidents.keys()) yield { ...story, incidents: incidents.toSpliced(index, 1) }
  if (workers > 1) yield { ...story, workers: 1 }
  const { catchUp, ...withCatchUp } = story.options
  if (catchUp !== undefined) yield { ...story, options: withCatchUp }
  const { startDeadlineMs, ...withoutDeadline } = story.options
  if (startDeadlineMs !== undefined) yield { ...story, options: withoutDeadline }
}

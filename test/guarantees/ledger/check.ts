import type { Trace } from './application.ts'
import type { Library } from './library.ts'
import { type Entry, judge } from './oracle.ts'
import { play } from './play.ts'
import { generate, type Story } from './story.ts'

export async function check(library: Library, story: Story, trace?: Trace): Promise<Entry[]> {
  return judge(story, await play(library, story, trace))
}

export async function checkSeeds(
  library: Library,
  first: number,
  last: number,
): Promise<(Entry & { readonly seed: number })[]> {
  const entries = []
  for (let seed = first; seed <= last; seed++) {
    for (const entry of await check(library, generate(seed))) entries.push({ seed, ...entry })
  }
  return entries
}

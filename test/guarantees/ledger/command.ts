import { fileURLToPath } from 'node:url'
import { check, checkSeeds } from './check.ts'
import { type Library, loadBuild } from './library.ts'
import { type Entry, isFailure, labelOf, VERDICTS } from './oracle.ts'
import { shrink } from './shrink.ts'
import { generate, type Story } from './story.ts'

const USAGE = `Usage: node test/guarantees/ledger/cli.mjs <command>

  check <first> <last>   Counts the results of these seeds. Exits with 1 if one is silent or wrong.
  trace <seed> [text]    Prints a history. With a text, such as "silent", it first shrinks the
                         history for as long as a result contains that text.

It tests the build in dist, or that of the folder HOLDFAST_BUILD_DIR.`

const MAX_EXAMPLES = 20

/** Returns the exit code. */
export async function main([command, first, second]: string[]): Promise<number> {
  const root = fileURLToPath(new URL('../../../', import.meta.url))
  const load = (): Library => loadBuild(process.env['HOLDFAST_BUILD_DIR'] ?? root)
  const [seed, last] = [Number(first), Number(second)]
  if (command === 'check' && seed <= last) return await count(load(), seed, last)
  if (command === 'trace' && Number.isInteger(seed)) return await trace(load(), seed, second)
  console.error(USAGE)
  return 2
}

async function count(library: Library, first: number, last: number): Promise<number> {
  const entries = await checkSeeds(library, first, last)
  for (const verdict of VERDICTS) {
    const own = entries.filter((entry) => entry.verdict === verdict)
    console.log(`${String(own.length).padStart(7)} ${verdict}`)
    if (verdict === 'succeeded') continue
    for (const detail of [...new Set(own.map((entry) => entry.detail))].sort()) {
      const seeds = own.filter((entry) => entry.detail === detail).map((entry) => entry.seed)
      const distinct = [...new Set(seeds)]
      const examples = distinct.slice(0, verdict === 'excused' ? 1 : MAX_EXAMPLES).join(' ')
      const where = `${distinct.length} seeds, such as ${examples}`
      console.log(`${String(seeds.length).padStart(14)} ${detail} (${where})`)
    }
  }
  return entries.some(isFailure) ? 1 : 0
}

async function trace(library: Library, seed: number, text?: string): Promise<number> {
  const matches = (entry: Entry): boolean =>
    text === undefined ? entry.verdict !== 'succeeded' : labelOf(entry).includes(text)
  const showsFault = async (story: Story): Promise<boolean> =>
    (await check(library, story)).some(matches)
  const story = text === undefined ? generate(seed) : await shrink(generate(seed), showsFault)
  const entries = await check(library, story, console.log)
  console.log(JSON.stringify(story))
  for (const entry of entries.filter(matches)) {
    console.log(
      `${typeof entry.id === 'number' ? 'row' : 'job'} ${entry.id} at ${entry.at / 1000}: ${labelOf(entry)}`,
    )
  }
  return entries.some(isFailure) ? 1 : 0
}

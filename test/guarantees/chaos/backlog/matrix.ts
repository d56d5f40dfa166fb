import { writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { checkBacklog } from '../../backlog/check.ts'
import { missingSituations } from '../../backlog/figures.ts'
import { explain, summarize } from '../../backlog/report.ts'
import { runBacklog } from './run.ts'
import { sites } from './sites.ts'

const USAGE = `npm run chaos -- backlog [options]
  --topology a,b  default: all of ${Object.keys(sites).join(', ')}
  --seed N        of the first run on each topology; each further run adds 1
  --runs N        on each topology; default: 1
  --parallel N    runs at a time; default: 3
  --package DIR   the built package to test; default: this checkout`

/** `npm run chaos -- backlog`. Resolves to the exit code. */
export async function main(args: string[]): Promise<number> {
  const text = { type: 'string' } as const
  const { values } = parseArgs({
    args,
    options: {
      topology: text,
      seed: text,
      runs: text,
      parallel: text,
      package: text,
      help: { type: 'boolean' },
    },
  })
  const names = values.topology?.split(',') ?? Object.keys(sites)
  const library = resolve(values.package ?? fileURLToPath(new URL('../../../..', import.meta.url)))
  const firstSeed = Number(values.seed ?? Math.floor(Math.random() * 1e9))
  const [runs, lanes] = [Number(values.runs ?? 1), Number(values.parallel ?? 3)]
  const isValid =
    names.every((name) => name in sites) &&
    Number.isSafeInteger(firstSeed) &&
    runs >= 1 &&
    lanes >= 1
  if (values.help || !isValid) {
    console.log(USAGE)
    return isValid ? 0 : 1
  }
  const seeds = Array.from({ length: runs }, (_, index) => firstSeed + index)
  const queue = seeds.flatMap((seed) => names.map((name) => ({ name, seed })))
  const total = queue.length
  let passed = 0
  const lane = async (): Promise<void> => {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      try {
        if (await passes(next.name, next.seed, library)) passed++
      } catch (error) {
        console.log(`${next.name} seed ${next.seed} could not be completed:`, error)
      }
    }
  }
  await Promise.all(Array.from({ length: lanes }, lane))
  console.log(`\n${passed} of ${total} backlogs passed.`)
  return passed === total ? 0 : 1
}

async function passes(name: string, seed: number, library: string): Promise<boolean> {
  const { history, scenario } = await runBacklog(name, seed, library)
  console.log(`${name} seed ${seed}: ${summarize(history)}`)
  const missing = missingSituations(history, scenario).map((each) => `Did not occur: ${each}`)
  const problems = [explain(history, checkBacklog(history)), ...missing].filter(Boolean)
  if (problems.length === 0) return true
  const path = `${tmpdir()}/holdfast-backlog-${name}-${seed}.json`
  writeFileSync(path, JSON.stringify(history))
  console.log([...problems, `The history is in ${path}.`].join('\n'))
  return false
}

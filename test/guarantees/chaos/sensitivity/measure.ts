import { rmSync } from 'node:fs'
import { parseArgs } from 'node:util'
import { workloads } from '../catalog.ts'
import { groupBy } from '../queries.ts'
import { explain, markdownTable, summary } from '../report.ts'
import { type Result, run, settingsOf } from '../run.ts'
import { BUGS, type Bug } from './bugs.ts'
import { patch, plant, ROOT } from './plant.ts'

const USAGE = `npm run chaos -- sensitivity [options]
  --bug a,b       default: all of ${Object.keys(BUGS).join(', ')}
  --runs N        for each bug; default: 5
  --seed N        of the first run; each further run adds 1; default: random
  --parallel N    runs at a time; default: 3
  --workload a,b  default: all`

/** With its start and its recovery, a run takes about a minute. */
const TIMING = { rounds: 1, roundMs: 30_000 }

interface Trial {
  /** Without one, the trial is a control. */
  readonly bug?: Bug
  readonly library: string
  readonly topology: string
  readonly seed: number
}

/** What is kept of a run. It has no checks if it passed, and `undefined` if it was not completed. */
type Outcome = Trial & { readonly checks: readonly string[] | undefined }

/** `npm run chaos -- sensitivity`. Resolves to the exit code. */
export async function main(args: string[]): Promise<number> {
  const text = { type: 'string' } as const
  const options = { bug: text, runs: text, seed: text, parallel: text, workload: text }
  const { values } = parseArgs({ args, options: { ...options, help: { type: 'boolean' } } })
  const names = values.bug?.split(',') ?? Object.keys(BUGS)
  const [runs, lanes] = [Number(values.runs ?? 5), Number(values.parallel ?? 3)]
  const firstSeed = Number(values.seed ?? Math.floor(Math.random() * 1e9))
  const chosen = values.workload?.split(',')
  const isValid =
    (chosen ?? []).every((name) => workloads.has(name)) &&
    names.every((name) => Object.hasOwn(BUGS, name)) &&
    [runs, lanes, firstSeed].every(Number.isSafeInteger) &&
    Math.min(runs, lanes) > 0
  if (values.help || !isValid) {
    console.log(USAGE)
    return isValid ? 0 : 1
  }
  const bugs = names.map((name) => BUGS[name]!)
  for (const bug of bugs) patch(bug)
  const trials: Trial[] = []
  for (const bug of bugs) {
    console.log(`Planting: ${bug.title}`)
    const [library, seeds] = [await plant(bug), await seedsFor(bug, firstSeed, runs)]
    trials.push(...seeds.map((seed) => ({ bug, library, topology: bug.topology, seed })))
  }
  // Each seed of each topology also runs without a bug. Sorting mixes the topologies' loads.
  const queue = [...groupBy(trials, ({ topology, seed }) => `${topology} ${seed}`).values()]
    .flatMap((same): Trial[] => [
      { library: ROOT, topology: same[0]!.topology, seed: same[0]!.seed },
      ...same,
    ])
    .sort((a, b) => a.seed - b.seed)
  const outcomes: Outcome[] = []
  const lane = async (): Promise<void> => {
    for (let trial = queue.shift(); trial !== undefined; trial = queue.shift()) {
      outcomes.push({ ...trial, checks: await perform(trial, chosen) })
    }
  }
  await Promise.all(Array.from({ length: lanes }, lane))
  const controls = outcomes.filter(({ bug }) => bug === undefined)
  const passed = controls.filter(({ checks }) => checks?.length === 0)
  console.log(`\n${table(bugs, outcomes, passed)}\n`)
  console.log(`First seed: ${firstSeed}. ${passed.length} of ${controls.length} controls passed.`)
  return passed.length === controls.length && outcomes.every(({ checks }) => checks) ? 0 : 1
}

async function seedsFor(
  { topology, settings }: Bug,
  first: number,
  count: number,
): Promise<number[]> {
  const seeds: number[] = []
  for (let seed = first; seeds.length < count; seed++) {
    if (!settings || settings.test(await settingsOf({ topology, seed }))) seeds.push(seed)
  }
  return seeds
}

async function perform(
  { bug, library, topology, seed }: Trial,
  chosen: readonly string[] | undefined,
): Promise<Outcome['checks']> {
  const title = bug?.title ?? 'Control'
  let result: Result
  try {
    result = await run({
      topology,
      seed,
      libraries: { current: library },
      workloads: chosen,
      ...TIMING,
    })
  } catch (error) {
    console.log(`${title}: ${topology} seed ${seed} could not be completed:`, error)
    return undefined
  }
  console.log(`${title}: ${summary(result)}`)
  // One line shows whether the violation fits the bug.
  const [first] = result.violations
  if (first) console.log(bug ? `  ${first.check}: ${first.lock} ${first.message}` : explain(result))
  if (bug) rmSync(result.folder, { recursive: true, force: true })
  return [...new Set(result.violations.map(({ check }) => check))]
}

/** A run counts only if its control passed. */
function table(
  bugs: readonly Bug[],
  outcomes: readonly Outcome[],
  passed: readonly Outcome[],
): string {
  const rows = bugs.map((bug) => {
    const own = outcomes.filter((outcome) => outcome.bug === bug)
    const caught = own.filter(
      ({ checks = [], topology, seed }) =>
        checks.length > 0 &&
        passed.some((each) => each.topology === topology && each.seed === seed),
    )
    const checks = [...new Set(caught.flatMap(({ checks = [] }) => checks))].sort()
    return [bug.title, bug.topology, `${caught.length} of ${own.length}`, checks.join(', ')]
  })
  return markdownTable(['Planted bug', 'Topology', 'Caught', 'Checks that reported it'], rows)
}

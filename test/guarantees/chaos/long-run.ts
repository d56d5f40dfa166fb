import { appendFileSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { faults, topologies, workloads } from './catalog.ts'
import { partFor } from './draw.ts'
import { now } from './history.ts'
import { excuses, explain, summary, table } from './report.ts'
import { run } from './run.ts'
import { type Tally, tally } from './tally.ts'
import { CLIENTS } from './topologies/redis-common.ts'

const USAGE = `npm run chaos -- [options]   (see also --help of backlog, day, readme and sensitivity)
  --topology a,b  default: all of ${[...topologies.keys()].join(', ')}
  --minutes N     start new runs on each topology for this long; default: one run each
  --seconds N     one round of faults of this length in each run; default: two of 30 s
  --client NAME   the Redis client of every process, such as GLIDE, if the topology supports it
  --parallel N    topologies at a time; default: 3
  --seed N        of the first run on each topology; each further run adds 1
  --release DIR   a built earlier release, which deployments then alternate with
  --package DIR   the built package to test; default: this checkout
  --save FILE     append one line to this file after each run
  --summary FILE  run nothing, and summarize the runs that were saved in this file
  --workload a,b  default: all of ${[...workloads.keys()].join(', ')}
                  (on MySQL, MariaDB and MongoDB, three consecutive seeds divide them)
  --fault a,b     instead of a random part of ${[...faults.keys()].join(', ')}`

/** A run that could not be completed has only its error. */
type Entry = Tally | (Pick<Tally, 'topology' | 'seed'> & { readonly error: string })

/** `npm run chaos`. Resolves to the exit code. */
export async function main(args: string[]): Promise<number> {
  const text = { type: 'string' } as const
  const { values } = parseArgs({
    args,
    options: {
      topology: text,
      workload: text,
      fault: text,
      release: text,
      package: text,
      minutes: text,
      seconds: text,
      client: text,
      parallel: text,
      seed: text,
      save: text,
      summary: text,
      help: { type: 'boolean' },
    },
  })
  if (values.help) {
    console.log(USAGE)
    return 0
  }
  if (values.summary !== undefined) {
    const lines = readFileSync(values.summary, 'utf8').split('\n').filter(Boolean)
    return conclude(lines.map((line) => JSON.parse(line) as Entry))
  }
  const chosen = names(values.workload, workloads)
  const queue = names(values.topology, topologies) ?? [...topologies.keys()]
  const options = {
    faults: names(values.fault, faults),
    libraries: {
      current: resolve(values.package ?? fileURLToPath(new URL('../../..', import.meta.url))),
      release: values.release && resolve(values.release),
    },
    client: names(values.client, new Set(CLIENTS))?.[0],
    rounds: values.seconds === undefined ? 2 : 1,
    roundMs: integer(values.seconds ?? 30) * 1000,
  }
  const firstSeed = integer(values.seed ?? Math.floor(Math.random() * 1e9))
  const durationMs = integer(values.minutes ?? 0) * 60_000
  const entries: Entry[] = []
  // A wrong path must fail before the first run.
  if (values.save !== undefined) appendFileSync(values.save, '')
  const record = (entry: Entry): void => {
    entries.push(entry)
    if (values.save !== undefined) appendFileSync(values.save, `${JSON.stringify(entry)}\n`)
  }

  const lane = async (): Promise<void> => {
    for (let topology = queue.shift(); topology !== undefined; topology = queue.shift()) {
      const endsAt = now() + durationMs
      for (let seed = firstSeed; seed === firstSeed || now() < endsAt; seed++) {
        try {
          const part = chosen ?? partFor(topology, seed)
          const result = await run({ ...options, topology, seed, workloads: part })
          record(tally(result))
          console.log(`${summary(result)}\n${explain(result)}`.trim())
        } catch (error) {
          record({ topology, seed, error: String(error) })
          console.log(`${topology} seed ${seed} could not be completed:`, error)
        }
      }
    }
  }
  await Promise.all(Array.from({ length: integer(values.parallel ?? 3) }, lane))
  return conclude(entries)
}

/** Prints the summary, and returns the exit code. */
function conclude(entries: readonly Entry[]): number {
  const runs = entries.flatMap((entry) => ('error' in entry ? [] : entry))
  const failed = entries.filter((entry) => 'error' in entry || entry.violations > 0)
  const mixed = runs.filter(({ hasRelease }) => hasRelease)
  console.log(`\n${table(runs)}\n\n${excuses(runs)}\n`)
  console.log(`Runs with the earlier release: ${mixed.length} of ${runs.length}`)
  console.log(`Runs not completed: ${entries.length - runs.length}`)
  for (const { topology, seed } of failed) {
    console.log(`Failed: --topology ${topology} --seed ${seed}`)
  }
  return failed.length > 0 ? 1 : 0
}

function names(list: string | undefined, known: Pick<Set<string>, 'has'>): string[] | undefined {
  const unknown = list?.split(',').find((name) => !known.has(name))
  if (unknown !== undefined) throw new TypeError(`Unknown name "${unknown}". Usage:\n${USAGE}`)
  return list?.split(',')
}

function integer(value: string | number): number {
  if (Number.isSafeInteger(Number(value))) return Number(value)
  throw new TypeError(`"${value}" is not an integer. Usage:\n${USAGE}`)
}

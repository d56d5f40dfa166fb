import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { faults, topologies, workloads } from './catalog.ts'
import { now } from './history.ts'
import { excuses, explain, summary, table } from './report.ts'
import { type Result, run } from './run.ts'

const USAGE = `npm run chaos -- [options]   (see also: day --help, sensitivity --help)
  --topology a,b  default: all of ${[...topologies.keys()].join(', ')}
  --minutes N     start new runs on each topology for this long; default: one run each
  --parallel N    topologies at a time; default: 3
  --seed N        of the first run on each topology; each further run adds 1
  --release DIR   a built earlier release, which deployments then alternate with
  --package DIR   the built package to test; default: this checkout
  --workload a,b  default: all of ${[...workloads.keys()].join(', ')}
  --fault a,b     instead of a random part of ${[...faults.keys()].join(', ')}`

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
      parallel: text,
      seed: text,
      help: { type: 'boolean' },
    },
  })
  if (values.help) {
    console.log(USAGE)
    return 0
  }
  const queue = names(values.topology, topologies) ?? [...topologies.keys()]
  const options = {
    workloads: names(values.workload, workloads),
    faults: names(values.fault, faults),
    libraries: {
      current: resolve(values.package ?? fileURLToPath(new URL('../../..', import.meta.url))),
      release: values.release && resolve(values.release),
    },
    rounds: 2,
    roundMs: 30_000,
  }
  const firstSeed = integer(values.seed ?? Math.floor(Math.random() * 1e9))
  const durationMs = integer(values.minutes ?? 0) * 60_000
  const results: Result[] = []
  let errors = 0

  const lane = async (): Promise<void> => {
    for (let topology = queue.shift(); topology !== undefined; topology = queue.shift()) {
      const endsAt = now() + durationMs
      for (let seed = firstSeed; seed === firstSeed || now() < endsAt; seed++) {
        try {
          const result = await run({ ...options, topology, seed })
          results.push(result)
          console.log(`${summary(result)}\n${explain(result)}`.trim())
        } catch (error) {
          errors++
          console.log(`${topology} seed ${seed} could not be completed:`, error)
        }
      }
    }
  }
  await Promise.all(Array.from({ length: integer(values.parallel ?? 3) }, lane))
  console.log(`\n${table(results)}\n\n${excuses(results)}\n\nRuns not completed: ${errors}`)
  return errors > 0 || results.some(({ violations }) => violations.length > 0) ? 1 : 0
}

function names(list: string | undefined, known: Map<string, unknown>): string[] | undefined {
  const unknown = list?.split(',').find((name) => !known.has(name))
  if (unknown !== undefined) throw new TypeError(`Unknown name "${unknown}". Usage:\n${USAGE}`)
  return list?.split(',')
}

function integer(value: string | number): number {
  if (Number.isSafeInteger(Number(value))) return Number(value)
  throw new TypeError(`"${value}" is not an integer. Usage:\n${USAGE}`)
}

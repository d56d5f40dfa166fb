import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { checkDay } from './check.ts'
import { condense, summarize } from './report.ts'
import { runDay } from './run.ts'
import { sites } from './sites.ts'

const USAGE = `npm run chaos -- day [options]
  --topology a,b  default: all of ${Object.keys(sites).join(', ')}
  --latency N     only the days with 2 or 20 ms
  --pool NAME     only the days with the smallest or the default pool
  --seconds N     the least length of a day; default: 32, which outlasts a 30 s lease
  --parallel N    days at a time; default: 1
  --package DIR   the built package to test; default: this checkout`

const POOLED = ['postgres', 'mysql', 'mariadb', 'mongodb']
const MATRIX = Object.keys(sites).flatMap((site) =>
  (['default', 'smallest'] as const)
    .filter((pool) => pool === 'default' || POOLED.includes(site))
    .flatMap((pool) =>
      (site === 'sqlite' ? [0] : [2, 20]).map((latencyMs) => ({ site, latencyMs, pool })),
    ),
)

/** `npm run chaos -- day`. Resolves to the exit code. */
export async function main(args: string[]): Promise<number> {
  const text = { type: 'string' } as const
  const { values } = parseArgs({
    args,
    options: {
      topology: text,
      latency: text,
      pool: text,
      seconds: text,
      parallel: text,
      package: text,
      help: { type: 'boolean' },
    },
  })
  const names = values.topology?.split(',') ?? Object.keys(sites)
  const queue = MATRIX.filter(
    ({ site, latencyMs, pool }) =>
      names.includes(site) &&
      Number(values.latency ?? latencyMs) === latencyMs &&
      (values.pool ?? pool) === pool,
  )
  const library = resolve(values.package ?? fileURLToPath(new URL('../../../..', import.meta.url)))
  const durationMs = Number(values.seconds ?? 32) * 1000
  const lanes = Number(values.parallel ?? 1)
  const total = queue.length
  const isValid = names.every((name) => name in sites) && total > 0 && durationMs > 0 && lanes >= 1
  if (values.help || !isValid) {
    console.log(USAGE)
    return isValid ? 0 : 1
  }
  let passed = 0
  const lane = async (): Promise<void> => {
    for (let day = queue.shift(); day !== undefined; day = queue.shift()) {
      const title = `${day.site}, ${day.latencyMs} ms, ${day.pool} pool`
      try {
        const history = await runDay({ ...day, library, durationMs })
        const violations = condense(checkDay(history))
        if (violations.length === 0) passed++
        console.log([`${title}: ${summarize(history)}`, ...violations].join('\n  FAILED '))
      } catch (error) {
        console.log(`${title} could not be completed:`, error)
      }
    }
  }
  await Promise.all(Array.from({ length: lanes }, lane))
  console.log(`\n${passed} of ${total} days passed.`)
  return passed === total ? 0 : 1
}

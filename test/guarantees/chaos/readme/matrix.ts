import { resolve } from 'node:path'
import { fileURLToPath } from 'node:url'
import { parseArgs } from 'node:util'
import { checkNight, timeline } from './check.ts'
import type { Night } from './night.ts'
import { runNight } from './run.ts'
import { FAULTS, sites } from './sites.ts'

const USAGE = `npm run chaos -- readme [options]
  --topology a,b  default: all of ${Object.keys(sites).join(', ')}
  --fault a,b     default: ${FAULTS.join(', ')}
  --short         one outage, and the clock skips the delay of the retry
  --parallel N    nights at a time; default: 4
  --package DIR   the built package to test; default: this checkout`

/** `npm run chaos -- readme`. Resolves to the exit code. */
export async function main(args: string[]): Promise<number> {
  const [text, flag] = [{ type: 'string' }, { type: 'boolean' }] as const
  const { values } = parseArgs({
    args,
    options: {
      topology: text,
      fault: text,
      short: flag,
      parallel: text,
      package: text,
      help: flag,
    },
  })
  const names = values.topology?.split(',') ?? Object.keys(sites)
  const faults: readonly string[] = values.fault?.split(',') ?? FAULTS
  const library = resolve(values.package ?? fileURLToPath(new URL('../../../..', import.meta.url)))
  const lanes = Number(values.parallel ?? 4)
  const isValid =
    names.every((name) => name in sites) &&
    faults.every((fault) => FAULTS.some((known) => known === fault)) &&
    lanes >= 1
  if (values.help || !isValid) {
    console.log(USAGE)
    return isValid ? 0 : 1
  }
  const queue = faults.flatMap((fault) =>
    names.map((site) => ({ site, fault, library, isShort: values.short }) as Night),
  )
  const total = queue.length
  let passed = 0
  const lane = async (): Promise<void> => {
    for (let next = queue.shift(); next !== undefined; next = queue.shift()) {
      if (await passes(next)) passed++
    }
  }
  await Promise.all(Array.from({ length: lanes }, lane))
  console.log(`\n${passed} of ${total} nights passed.`)
  return passed === total ? 0 : 1
}

async function passes(night: Night): Promise<boolean> {
  const title = `${night.site} ${night.fault}`
  try {
    const history = await runNight(night)
    const violations = checkNight(history, night.site)
    console.log(`\n${title}: ${violations.join('; ') || 'passed'}\n${timeline(history)}`)
    return violations.length === 0
  } catch (error) {
    console.log(`\n${title}:`, error)
    return false
  }
}

import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { HolderReport, Holdfast, LockReport } from '../index.ts'
import { onlyName, parse } from './common/arguments.ts'
import { explained, open, urlOf } from './common/connection.ts'
import { EXIT, usageError } from './common/exit.ts'
import { lockJson, who } from './common/report.ts'
import { RELEASE } from './specs/looking.ts'
import { fill } from './terminal/layout.ts'
import type { CommandStreams } from './terminal/streams.ts'
import { duration, jsonLine, visible } from './terminal/text.ts'

/** Takes a lock away from its holders, after it said who they are. */
export async function release(args: readonly string[], world: CommandStreams): Promise<number> {
  const parsed = parse(RELEASE, args)
  const name = onlyName(RELEASE, parsed)
  const { force, yes, json } = parsed.options
  if (!force) {
    throw usageError(
      'this breaks the lease of a holder that may still work: say --force if you mean it. ' +
        'A holder of yours releases by ending.',
    )
  }
  const asks = !yes
  if (asks && !process.stdin.isTTY) {
    throw usageError('there is no terminal to ask on: add --yes.')
  }
  const url = urlOf(parsed, world.env)
  const holdfast = await open(url)
  try {
    return await explained(url, async () => {
      return await breakLock(holdfast, name, { asks, json: json === true }, world)
    })
  } finally {
    await holdfast.close()
  }
}

async function breakLock(
  holdfast: Holdfast,
  name: string,
  { asks, json }: { asks: boolean; json: boolean },
  { stdout, stderr }: CommandStreams,
): Promise<number> {
  const shown = visible(name)
  for (let turn = 0; ; turn++) {
    const seen = await holdfast.inspect(name)
    if (seen === null || seen.holders.length === 0) {
      const outcome = turn === 0 ? 'nobody holds it' : 'it was released meanwhile'
      stdout.write(json ? `${jsonLine({ name, broken: [] })}\n` : `${shown}: ${outcome}.\n`)
      return EXIT.ok
    }
    if (asks) {
      if (turn > 0) stderr.write('They have let go meanwhile, and nothing was changed.\n')
      if (!(await ask(seen, stderr))) return EXIT.failed
    }
    // A holder that came while the question stood was not meant.
    const only = asks ? idsOf(seen) : undefined
    if (asks && only === undefined && !(await isNameless(holdfast, name))) continue
    const { broken } = await holdfast.forceRelease(name, { only })
    if (broken.length === 0) continue
    if (json) {
      const { holders } = lockJson(name, { ...seen, holders: broken }) as { holders: object[] }
      stdout.write(`${jsonLine({ name, broken: holders })}\n`)
    } else {
      stdout.write(`${shown}: broke the lease of\n${broken.map(holderLine).join('')}`)
    }
    return EXIT.ok
  }
}

/**
 * What tells these holders from every later one; `undefined` where one has nothing of that kind, such
 * as a program that keeps the lock by an empty text.
 */
function idsOf({ holders }: LockReport): (string | number)[] | undefined {
  const ids = holders.map(({ identity, fence }) => identity || fence)
  return ids.includes(0) ? undefined : ids
}

/** Whether a holder that has nothing to be told by is still there. */
async function isNameless(holdfast: Holdfast, name: string): Promise<boolean> {
  const seen = await holdfast.inspect(name)
  return seen !== null && idsOf(seen) === undefined
}

/** Says who would be broken, and asks whether they shall be. */
async function ask(seen: LockReport, stderr: NodeJS.WritableStream): Promise<boolean> {
  const { name, holders, waiting } = seen
  const next = waiting === 0 ? '' : ` ${waiting} ${waiting === 1 ? 'waits' : 'wait'} for it.`
  const notice =
    `${visible(name)} is held by\n${holders.map(holderLine).join('')}` +
    `They work on until they notice: two may be at work.${next}`
  // A serial console or the like says 0.
  const width = Math.max(20, (stderr as Partial<NodeJS.WriteStream>).columns || 80)
  const lines = notice.split('\n').flatMap((line) => {
    const [indent = ''] = /^ */.exec(line) ?? []
    return fill(line.slice(indent.length), width - indent.length).map((part) => indent + part)
  })
  stderr.write(`${lines.join('\n')}\n`)
  const isMeant = await confirmed(`Break ${holders.length === 1 ? 'this lease' : 'these leases'}?`)
  if (!isMeant) stderr.write('Nothing was changed.\n')
  return isMeant
}

function holderLine(holder: HolderReport): string {
  const held = holder.heldMs === 0 ? '' : `, held for ${duration(holder.heldMs)}`
  const fence = holder.fence === 0 ? '' : `, fence ${holder.fence}`
  return `  ${who(holder)}${held}${fence}\n`
}

/** Asks on the terminal; anything but yes is no. */
async function confirmed(question: string): Promise<boolean> {
  const lines = createInterface({ input: process.stdin, output: process.stderr })
  try {
    const asked = new Promise<string>((resolve) => lines.question(`${question} [y/N] `, resolve))
    // Ctrl-C and Ctrl-D are no answer, and so no yes.
    const answer = await Promise.race([asked, once(lines, 'close').then(() => '')])
    return /^\s*y(es)?\s*$/i.test(answer)
  } finally {
    lines.close()
  }
}

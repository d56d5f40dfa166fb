import { once } from 'node:events'
import { createInterface } from 'node:readline'
import type { HolderReport, Holdfast, LockReport } from '../../index.ts'
import { parseArguments, readLockName } from '../common/arguments.ts'
import { resolveUrl, withHoldfast } from '../common/connection.ts'
import { EXIT, usageError } from '../common/exit.ts'
import { describeOwner, lockToJson } from '../common/lock-format.ts'
import { RELEASE } from '../specs/locks.ts'
import { hardWrap } from '../terminal/layout.ts'
import type { CommandStreams } from '../terminal/streams.ts'
import { duration, jsonLine, visible } from '../terminal/text.ts'

/** `holdfast release`: force-releases a lock, after confirmation unless `--yes` is given. */
export async function release(args: readonly string[], io: CommandStreams): Promise<number> {
  const parsed = parseArguments(RELEASE, args)
  const name = readLockName(RELEASE, parsed)
  const { force, yes, json } = parsed.options
  if (!force) {
    throw usageError(
      'this breaks the lease of a holder that may still work: say --force if you mean it. ' +
        'A holder of yours releases by ending.',
    )
  }
  const interactive = !yes
  if (interactive && !process.stdin.isTTY) {
    throw usageError('there is no terminal to ask on: add --yes.')
  }
  return await withHoldfast(resolveUrl(parsed, io.env), (holdfast) =>
    forceRelease(holdfast, name, { interactive, json: json === true }, io),
  )
}

async function forceRelease(
  holdfast: Holdfast,
  name: string,
  { interactive, json }: { interactive: boolean; json: boolean },
  { stdout, stderr }: CommandStreams,
): Promise<number> {
  const displayName = visible(name)
  for (let attempt = 0; ; attempt++) {
    const report = await holdfast.inspect(name)
    if (report === null || report.holders.length === 0) {
      const outcome = attempt === 0 ? 'nobody holds it' : 'it was released meanwhile'
      stdout.write(json ? `${jsonLine({ name, broken: [] })}\n` : `${displayName}: ${outcome}.\n`)
      return EXIT.ok
    }
    if (interactive) {
      if (attempt > 0) stderr.write('They have let go meanwhile, and nothing was changed.\n')
      if (!(await confirmRelease(report, stderr))) return EXIT.failed
    }
    // Spare any holder that acquired the lock while the prompt was open.
    const only = interactive ? holderIds(report) : undefined
    if (interactive && only === undefined && !(await hasAnonymousHolder(holdfast, name))) continue
    const { broken } = await holdfast.forceRelease(name, { only })
    if (broken.length === 0) continue
    if (json) {
      const { holders } = lockToJson(name, { ...report, holders: broken }) as { holders: object[] }
      stdout.write(`${jsonLine({ name, broken: holders })}\n`)
    } else {
      stdout.write(`${displayName}: broke the lease of\n${broken.map(formatHolder).join('')}`)
    }
    return EXIT.ok
  }
}

/**
 * The identity or fencing token of each holder. Returns `undefined` if a holder has neither, such
 * as another program that stored an empty value.
 */
function holderIds({ holders }: LockReport): (string | number)[] | undefined {
  const ids = holders.map(({ identity, fence }) => identity || fence)
  return ids.includes(0) ? undefined : ids
}

async function hasAnonymousHolder(holdfast: Holdfast, name: string): Promise<boolean> {
  const report = await holdfast.inspect(name)
  return report !== null && holderIds(report) === undefined
}

async function confirmRelease(report: LockReport, stderr: NodeJS.WritableStream): Promise<boolean> {
  const { name, holders, waiting } = report
  const waitersNote = waiting === 0 ? '' : ` ${waiting} ${waiting === 1 ? 'waits' : 'wait'} for it.`
  const notice =
    `${visible(name)} is held by\n${holders.map(formatHolder).join('')}` +
    `They work on until they notice: two may be at work.${waitersNote}`
  // Some terminals, such as serial consoles, report 0 columns.
  const width = Math.max(20, (stderr as Partial<NodeJS.WriteStream>).columns || 80)
  const lines = notice.split('\n').flatMap((line) => {
    const [indent = ''] = /^ */.exec(line) ?? []
    return hardWrap(line.slice(indent.length), width - indent.length).map((part) => indent + part)
  })
  stderr.write(`${lines.join('\n')}\n`)
  const isConfirmed = await promptYesNo(
    `Break ${holders.length === 1 ? 'this lease' : 'these leases'}?`,
  )
  if (!isConfirmed) stderr.write('Nothing was changed.\n')
  return isConfirmed
}

function formatHolder(holder: HolderReport): string {
  const held = holder.heldMs === 0 ? '' : `, held for ${duration(holder.heldMs)}`
  const fence = holder.fence === 0 ? '' : `, fence ${holder.fence}`
  return `  ${describeOwner(holder)}${held}${fence}\n`
}

async function promptYesNo(question: string): Promise<boolean> {
  const lines = createInterface({ input: process.stdin, output: process.stderr })
  try {
    const input = new Promise<string>((resolve) => lines.question(`${question} [y/N] `, resolve))
    // Ctrl-C and Ctrl-D close the prompt, which counts as no.
    const answer = await Promise.race([input, once(lines, 'close').then(() => '')])
    return /^\s*y(es)?\s*$/i.test(answer)
  } finally {
    lines.close()
  }
}

import { parse, wordsOf } from '../common/arguments.ts'
import { urlOf, withHoldfast } from '../common/connection.ts'
import { EXIT } from '../common/exit.ts'
import { inspectLocks, listLockNames } from '../common/inspection.ts'
import { formatLockTable, lockToJson } from '../common/lock-format.ts'
import { LIST } from '../specs/locks.ts'
import type { CommandStreams } from '../terminal/streams.ts'
import { paperFor } from '../terminal/style.ts'
import { jsonLine, visible } from '../terminal/text.ts'

/** `holdfast list`: prints the locks that are held. */
export async function list(args: readonly string[], io: CommandStreams): Promise<number> {
  const parsed = parse(LIST, args)
  const [prefix = ''] = wordsOf(LIST, parsed, 1)
  const json = parsed.options['json'] === true
  const { stdout } = io
  return await withHoldfast(urlOf(parsed, io.env), async (holdfast) => {
    const names = await listLockNames(holdfast, prefix)
    if (parsed.options['names']) {
      // A single write keeps shell completion fast with thousands of names.
      stdout.write(names.map((name) => formatName(name, json, stdout.isTTY)).join(''))
      return EXIT.ok
    }
    const reports = await inspectLocks(holdfast, names)
    if (json) {
      for (const report of reports) stdout.write(`${jsonLine(lockToJson(report.name, report))}\n`)
    } else if (reports.length === 0) {
      stdout.write(prefix === '' ? 'No lock is held.\n' : `No lock ${visible(prefix)}… is held.\n`)
    } else {
      stdout.write(`${formatLockTable(reports, paperFor(io)).join('\n')}\n`)
    }
    return EXIT.ok
  })
}

function formatName(name: string, json: boolean, isTerminal: boolean): string {
  if (json) return `${jsonLine({ name })}\n`
  if (isTerminal) return `${visible(name)}\n`
  // A script would read a name containing a newline as two names, so it has to use --json.
  return name.includes('\n') ? '' : `${name}\n`
}

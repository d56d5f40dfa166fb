import { parseArguments, readPositionals } from '../common/arguments.ts'
import { resolveUrl, withHoldfast } from '../common/connection.ts'
import { EXIT } from '../common/exit.ts'
import { inspectLocks, listLockNames } from '../common/inspection.ts'
import { formatLockTable, lockToJson } from '../common/lock-format.ts'
import { recoveryNotice, summarizeRecovery } from '../common/recovery-format.ts'
import { LIST } from '../specs/locks.ts'
import type { CommandStreams } from '../terminal/streams.ts'
import { tableOptionsFor } from '../terminal/style.ts'
import { jsonLine, visible } from '../terminal/text.ts'

/** `holdfast list`: prints the locks that are held. */
export async function list(args: readonly string[], io: CommandStreams): Promise<number> {
  const parsed = parseArguments(LIST, args)
  const [prefix = ''] = readPositionals(LIST, parsed, 1)
  const json = parsed.options['json'] === true
  const { stdout } = io
  return await withHoldfast(resolveUrl(parsed, io.env), async (holdfast) => {
    const names = await listLockNames(holdfast, prefix)
    if (parsed.options['names']) {
      // A single write keeps shell completion fast with thousands of names.
      stdout.write(names.map((name) => formatName(name, json, stdout.isTTY)).join(''))
      return EXIT.ok
    }
    const reports = await inspectLocks(holdfast, names)
    const recovery = await holdfast.recovery()
    if (recovery !== null) {
      if (json) io.stderr.write(`${jsonLine(recoveryNotice(recovery))}\n`)
      else stdout.write(`${summarizeRecovery(recovery)}\n`)
    }
    if (json) {
      for (const report of reports) stdout.write(`${jsonLine(lockToJson(report.name, report))}\n`)
    } else if (reports.length === 0) {
      stdout.write(prefix === '' ? 'No lock is held.\n' : `No lock ${visible(prefix)}… is held.\n`)
    } else {
      stdout.write(`${formatLockTable(reports, tableOptionsFor(io)).join('\n')}\n`)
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

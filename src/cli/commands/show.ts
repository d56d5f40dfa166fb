import { parseArguments, readLockName } from '../common/arguments.ts'
import { resolveUrl, withHoldfast } from '../common/connection.ts'
import { explainEmpty } from '../common/empty-result.ts'
import { EXIT } from '../common/exit.ts'
import { formatLockDetails, lockToJson } from '../common/lock-format.ts'
import { SHOW } from '../specs/locks.ts'
import type { CommandStreams } from '../terminal/streams.ts'
import { tableOptionsFor } from '../terminal/style.ts'
import { jsonLine, visible } from '../terminal/text.ts'

/** `holdfast show`: prints one lock. Exits with 1 if it is free. */
export async function show(args: readonly string[], io: CommandStreams): Promise<number> {
  const parsed = parseArguments(SHOW, args)
  const name = readLockName(SHOW, parsed)
  const url = resolveUrl(parsed, io.env)
  return await withHoldfast(url, { readOnly: true }, async (holdfast) => {
    const report = await holdfast.inspect(name)
    if (parsed.options['json']) {
      io.stdout.write(`${jsonLine(lockToJson(name, report))}\n`)
    } else if (report === null) {
      io.stdout.write(`${visible(name)}: no holders or waiters.\n`)
    } else {
      const lines = formatLockDetails(report, tableOptionsFor(io))
      io.stdout.write(`${lines.join('\n')}\n`)
    }
    if (report === null) explainEmpty(holdfast, io.stderr, parsed.options['json'] === true)
    return report === null ? EXIT.failed : EXIT.ok
  })
}

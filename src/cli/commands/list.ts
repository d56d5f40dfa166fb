import { parse, wordsOf } from '../common/arguments.ts'
import { explained, open, urlOf } from '../common/connection.ts'
import { EXIT } from '../common/exit.ts'
import { allNames, inspectAll, lockJson, locksTable } from '../common/lock-format.ts'
import { LIST } from '../specs/locks.ts'
import type { CommandStreams } from '../terminal/streams.ts'
import { paperFor } from '../terminal/style.ts'
import { jsonLine, visible } from '../terminal/text.ts'

/** Lists the locks that are held. */
export async function list(args: readonly string[], world: CommandStreams): Promise<number> {
  const parsed = parse(LIST, args)
  const [prefix = ''] = wordsOf(LIST, parsed, 1)
  const url = urlOf(parsed, world.env)
  const holdfast = await open(url)
  try {
    return await explained(url, async () => {
      const { stdout } = world
      const names = await allNames(holdfast, prefix)
      if (parsed.options['names']) {
        const json = parsed.options['json'] === true
        const lines = names.map((name) => namesLine(name, { json, screen: stdout.isTTY }))
        // At once: a shell waits for thousands of them when it completes a name.
        stdout.write(lines.join(''))
        return EXIT.ok
      }
      const reports = await inspectAll(holdfast, names)
      if (parsed.options['json']) {
        for (const report of reports) {
          stdout.write(`${jsonLine(lockJson(report.name, report))}\n`)
        }
        return EXIT.ok
      }
      if (reports.length === 0) {
        stdout.write(
          prefix === '' ? 'No lock is held.\n' : `No lock ${visible(prefix)}… is held.\n`,
        )
        return EXIT.ok
      }
      const lines = locksTable(reports, paperFor(world))
      stdout.write(`${lines.join('\n')}\n`)
      return EXIT.ok
    })
  } finally {
    await holdfast.close()
  }
}

/** A name with a newline would be two lines: such ones are left to --json. */
function namesLine(name: string, { json, screen }: { json: boolean; screen: boolean }): string {
  if (json) return `${jsonLine({ name })}\n`
  if (screen) return `${visible(name)}\n`
  return name.includes('\n') ? '' : `${name}\n`
}

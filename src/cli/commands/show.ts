import { onlyName, parse } from '../common/arguments.ts'
import { explained, open, urlOf } from '../common/connection.ts'
import { EXIT } from '../common/exit.ts'
import { lockJson, lockLines } from '../common/lock-format.ts'
import { SHOW } from '../specs/locks.ts'
import type { CommandStreams } from '../terminal/streams.ts'
import { paperFor } from '../terminal/style.ts'
import { jsonLine, visible } from '../terminal/text.ts'

/** Shows one lock; exits with 1 when nobody holds it or waits for it. */
export async function showLock(args: readonly string[], world: CommandStreams): Promise<number> {
  const parsed = parse(SHOW, args)
  const name = onlyName(SHOW, parsed)
  const url = urlOf(parsed, world.env)
  const holdfast = await open(url)
  try {
    const report = await explained(url, async () => await holdfast.inspect(name))
    if (parsed.options['json']) {
      world.stdout.write(`${jsonLine(lockJson(name, report))}\n`)
    } else if (report === null) {
      world.stdout.write(`${visible(name)}: nobody holds it or waits for it.\n`)
    } else {
      const lines = lockLines(report, paperFor(world))
      world.stdout.write(`${lines.join('\n')}\n`)
    }
    return report === null ? EXIT.failed : EXIT.ok
  } finally {
    await holdfast.close()
  }
}

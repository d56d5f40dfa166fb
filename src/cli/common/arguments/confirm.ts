import { once } from 'node:events'
import { createInterface } from 'node:readline'
import { hardWrap } from '../../terminal/layout.ts'
import { visible } from '../../terminal/text.ts'
import { usageError } from '../errors/exit.ts'
import type { Arguments } from './arguments.ts'

/** Whether to prompt. Throws if there is neither `--yes` nor a terminal. */
export function needsConfirmation({ options }: Arguments): boolean {
  if (options['yes']) return false
  if (!process.stdin.isTTY)
    throw usageError('cannot ask for confirmation because stdin is not a terminal. Add --yes.')
  return true
}

/** Prints `notice` and asks a question whose default answer is no. `command` is not wrapped. */
export async function confirm(
  notice: string,
  question: string,
  stderr: NodeJS.WritableStream,
  command?: string,
): Promise<boolean> {
  // Some terminals, such as serial consoles, report 0 columns.
  const width = Math.max(20, (stderr as Partial<NodeJS.WriteStream>).columns || 80)
  const lines = notice.split('\n').flatMap((line) => {
    const [indent = ''] = /^ */.exec(line) ?? []
    return hardWrap(line.slice(indent.length), width - indent.length).map((part) => indent + part)
  })
  if (command !== undefined) lines.push(`  ${visible(command)}`)
  stderr.write(`${lines.join('\n')}\n`)
  const isConfirmed = await promptYesNo(question)
  if (!isConfirmed) stderr.write('Nothing was changed.\n')
  return isConfirmed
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

import { readFileSync } from 'node:fs'

export const MIGRATION_GUIDE: string = readFileSync(
  new URL('../../docs/guides/migrating.md', import.meta.url),
  'utf8',
)

/** The cells of the first table after a heading, without its header, and without backticks. */
export function tableAfter(heading: string): string[][] {
  const section = MIGRATION_GUIDE.split(`# ${heading}\n`)[1] ?? ''
  const lines = /(^\|.*\n)+/m.exec(section)?.[0].trim().split('\n') ?? []
  if (lines.length < 3) throw new Error(`The migration guide has no table after "${heading}".`)
  return lines.slice(2).map((line) =>
    line
      .replaceAll('`', '')
      .split('|')
      .slice(1, -1)
      .map((cell) => cell.trim()),
  )
}

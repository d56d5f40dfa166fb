import stringWidth from 'fast-string-width'
import { wrapAnsi } from 'fast-wrap-ansi'

/** Text with one column per character. Most table cells match, and can skip the libraries. */
const SINGLE_WIDTH = /^[ -~…]*$/

/** The number of terminal columns that the text occupies. Colour codes occupy none. */
export function displayWidth(text: string): number {
  return SINGLE_WIDTH.test(text) ? text.length : stringWidth(text)
}

/** Truncates uncoloured text to `width` columns, including the ellipsis. */
export function truncate(text: string, width: number): string {
  if (displayWidth(text) <= width) return text
  if (SINGLE_WIDTH.test(text)) return `${text.slice(0, width - 1)}…`
  const wrapped = wrapAnsi(text, width - 1, { wordWrap: false, trim: false })
  return `${wrapped.split('\n', 1)[0]}…`
}

/** Wraps at spaces. A word longer than `width` stays whole, so that it can be copied. */
export function wrap(text: string, width: number): string[] {
  return wrapAnsi(text, width).split('\n')
}

/** Wraps at spaces, and also splits words longer than `width`. */
export function hardWrap(text: string, width: number): string[] {
  return wrapAnsi(text, width, { hard: true }).split('\n')
}

const MAX_TERM_WIDTH = 28
const MIN_DESCRIPTION_WIDTH = 24

/** An indented list of terms. Each description goes beside its term if it fits, or else below. */
export function formatDefinitions(
  rows: readonly (readonly [term: string, description: string])[],
  width: number,
): string[] {
  const termWidth = Math.min(MAX_TERM_WIDTH, Math.max(...rows.map(([term]) => term.length)) + 2)
  const isStacked = width - 2 - termWidth < MIN_DESCRIPTION_WIDTH
  const indent = ' '.repeat(isStacked ? 6 : 2 + termWidth)
  return rows.flatMap(([term, description]) => {
    const lines = wrap(description, width - indent.length)
    const indented = lines.map((line) => indent + line)
    if (isStacked || term.length + 2 > termWidth) return [`  ${term}`, ...indented]
    return [`  ${term.padEnd(termWidth)}${lines[0]}`, ...indented.slice(1)]
  })
}

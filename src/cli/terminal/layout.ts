/** Breaks text at blanks into lines of at most `width`; a longer word keeps a line of its own. */
export function wrap(text: string, width: number): string[] {
  const lines: string[] = []
  let line = ''
  for (const word of text.split(' ')) {
    if (line !== '' && line.length + 1 + word.length > width) {
      lines.push(line)
      line = word
    } else {
      line = line === '' ? word : `${line} ${word}`
    }
  }
  return [...lines, line]
}

/** The same in columns of a terminal; a longer word is broken too. */
export function fill(text: string, width: number): string[] {
  const lines: string[] = []
  let line = ''
  for (const word of text.split(' ')) {
    const longer = line === '' ? word : `${line} ${word}`
    if (displayWidth(longer) <= width) {
      line = longer
      continue
    }
    if (line !== '') lines.push(line)
    line = ''
    for (const one of word) {
      if (line !== '' && displayWidth(line + one) > width) {
        lines.push(line)
        line = ''
      }
      line += one
    }
  }
  return [...lines, line]
}

/** Narrower than this the second of two columns goes below the first. */
const LEAST_COLUMN = 24

/** Two columns, the second one wrapped, everything indented by two. */
export function columns(
  rows: readonly (readonly [left: string, right: string])[],
  width: number,
): string[] {
  const leftWidth = Math.min(28, Math.max(...rows.map(([left]) => left.length)) + 2)
  const room = width - 2 - leftWidth
  if (room < LEAST_COLUMN) {
    return rows.flatMap(([left, right]) => {
      return [`  ${left}`, ...wrap(right, width - 6).map((line) => `      ${line}`)]
    })
  }
  return rows.flatMap(([left, right]) => {
    const lines = wrap(right, room)
    const indented = lines.map((line) => `${' '.repeat(2 + leftWidth)}${line}`)
    const fits = left.length + 2 <= leftWidth
    if (!fits) return [`  ${left}`, ...indented]
    return [`  ${left.padEnd(leftWidth)}${lines[0]}`, ...indented.slice(1)]
  })
}

const EAST_ASIAN =
  '\\u1100-\\u115f\\u2e80-\\ua4cf\\uac00-\\ud7a3\\uf900-\\ufaff\\uff00-\\uff60\\uffe0-\\uffe6'
const WIDE = new RegExp(`[\\p{Emoji_Presentation}${EAST_ASIAN}]`, 'u')

/** How many columns of a terminal the text takes. */
export function displayWidth(text: string): number {
  if (/^[ -~]*$/.test(text)) return text.length
  let width = 0
  for (const one of text) width += /\p{M}/u.test(one) ? 0 : WIDE.test(one) ? 2 : 1
  return width
}

/** Cuts text to `width` columns; what was cut shows as an ellipsis. */
export function fit(text: string, width: number): string {
  if (displayWidth(text) <= width) return text
  let kept = ''
  let used = 0
  for (const one of text) {
    const more = displayWidth(one)
    if (used + more > width - 1) break
    kept += one
    used += more
  }
  return `${kept}…`
}

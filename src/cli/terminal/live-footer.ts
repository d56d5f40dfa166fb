import ansi from 'ansi-escapes'
import { displayWidth } from './layout.ts'

/** A few lines that are redrawn in place, below output that scrolls normally. */
export class LiveFooter {
  readonly #stdout: NodeJS.WriteStream
  #footer: readonly string[] = []
  readonly #showCursor = (): void => void this.#stdout.write(ansi.cursorShow)

  constructor(stdout: NodeJS.WriteStream) {
    this.#stdout = stdout
    process.on('exit', this.#showCursor)
    stdout.write(ansi.cursorHide)
  }

  /** Appends `lines` to the output and replaces the footer, in one write to avoid flicker. */
  update(lines: readonly string[], footer: readonly string[]): void {
    if (lines.length === 0 && footer.join('\n') === this.#footer.join('\n')) return
    // If the terminal has become narrower, it has wrapped the old footer.
    const rowsOf = (line: string): number =>
      Math.max(1, Math.ceil(displayWidth(line) / (this.#stdout.columns || 80)))
    const rows = this.#footer.reduce((sum, line) => sum + rowsOf(line), 0)
    this.#stdout.write(ansi.eraseLines(rows + 1) + [...lines, ...footer, ''].join('\n'))
    this.#footer = footer
  }

  close(): void {
    process.off('exit', this.#showCursor)
    this.#showCursor()
  }
}

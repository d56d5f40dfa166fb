import type { WriteStream } from 'node:tty'
import ansi from 'ansi-escapes'

const HOME = ansi.cursorTo(0, 0)
const ENTER = ansi.enterAlternativeScreen + ansi.cursorHide + HOME
const EXIT = ansi.cursorShow + ansi.exitAlternativeScreen

const CTRL_C = '\u0003'
const CTRL_Z = '\u001a'

/** A full-screen view in the alternate screen buffer. Closing it restores the terminal. */
export class Screen {
  readonly #stdout: WriteStream
  readonly #restore = (): void => void this.#stdout.write(EXIT)
  #quit: (() => void) | undefined
  readonly #onKeys = (keys: Buffer): void => {
    // In raw mode, Ctrl-C and Ctrl-Z arrive as input instead of signals.
    if (keys.includes('q') || keys.includes(CTRL_C)) this.#quit?.()
    // Windows cannot suspend a job.
    else if (keys.includes(CTRL_Z) && process.platform !== 'win32') this.#suspend()
  }
  readonly #resume = (): void => {
    process.stdin.setRawMode(true)
    this.#stdout.write(ENTER)
  }

  constructor(stdout: WriteStream) {
    this.#stdout = stdout
    process.on('exit', this.#restore)
    stdout.write(ENTER)
  }

  /** Calls `quit` when the user presses q or Ctrl-C, if stdin is a terminal. */
  onQuit(quit: () => void): void {
    this.#quit = quit
    if (!process.stdin.isTTY) return
    process.stdin.setRawMode(true)
    process.stdin.on('data', this.#onKeys)
  }

  /** Restores the terminal and suspends the process group, as Ctrl-Z normally does. */
  #suspend(): void {
    this.#restore()
    process.stdin.setRawMode(false)
    process.once('SIGCONT', this.#resume)
    process.kill(0, 'SIGTSTP')
  }

  /** Redraws the screen. Lines that do not fit are replaced by their count. */
  draw(lines: readonly string[]): void {
    const rows = Math.max(3, this.#stdout.rows || 24)
    const hidden = lines.length - rows
    const shown = hidden > 0 ? lines.slice(0, rows - 1) : lines
    const more = hidden > 0 ? [`… ${hidden + 1} more lines`] : []
    const text = [...shown, ...more].map((line) => line + ansi.eraseEndLine).join('\r\n')
    this.#stdout.write(HOME + text + ansi.eraseDown)
  }

  close(): void {
    process.off('exit', this.#restore)
    this.#restore()
    if (!process.stdin.isTTY) return
    process.stdin.off('data', this.#onKeys)
    process.off('SIGCONT', this.#resume)
    process.stdin.setRawMode(false)
    process.stdin.pause()
  }
}

import { truncate } from '../../terminal/layout.ts'
import { jsonLine } from '../../terminal/text.ts'
import type { Replies } from './replies.ts'

export type Counts = Readonly<Record<'checked' | 'total' | 'requested', number>>

/** A rerun that ends sooner prints no progress. */
const QUIET_MS = 1000
const REDRAW_MS = 100
const LOG_LINE_MS = 5000
const ERASE_LINE = '\r\u001B[K'

/** The progress of a rerun on stderr: one line that is redrawn on a terminal, or else log lines. */
export class Progress {
  readonly #stderr: NodeJS.WritableStream & Partial<NodeJS.WriteStream>
  readonly #isJson: boolean
  readonly #redraws: boolean
  readonly #now: () => number
  #dueAt: number
  #isDrawn = false

  constructor(
    { io, isJson }: Pick<Replies, 'io' | 'isJson'>,
    now: () => number = () => performance.now(),
  ) {
    this.#stderr = io.stderr as NodeJS.WriteStream
    this.#isJson = isJson
    this.#redraws = !isJson && this.#stderr.isTTY === true && io.env['TERM'] !== 'dumb'
    this.#now = now
    this.#dueAt = now() + QUIET_MS
  }

  update({ checked, total, requested }: Counts): void {
    if (this.#now() < this.#dueAt || checked === total) return
    this.#dueAt = this.#now() + (this.#redraws ? REDRAW_MS : LOG_LINE_MS)
    const message = `Checked ${checked} of ${total} jobs; reruns requested: ${requested}`
    if (this.#redraws) {
      // A line that wraps cannot be erased in one step.
      this.#stderr.write(ERASE_LINE + truncate(message, (this.#stderr.columns || 80) - 1))
      this.#isDrawn = true
      return
    }
    const fields = { type: 'progress', command: 'jobs', checked, total, requested, message }
    this.#stderr.write(`${this.#isJson ? jsonLine(fields) : `holdfast jobs: ${message}`}\n`)
  }

  clear(): void {
    if (this.#isDrawn) this.#stderr.write(ERASE_LINE)
    this.#isDrawn = false
  }
}

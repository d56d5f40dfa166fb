import type { LockReport } from '../../../index.ts'
import {
  describeKind,
  describeOwner,
  formatLockDetails,
  formatLockTable,
  formatStartTime,
  lockToJson,
} from '../../common/lock-format.ts'
import { hardWrap, truncate } from '../../terminal/layout.ts'
import type { Screen } from '../../terminal/screen.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { styleFor, tableOptionsFor, widthFor } from '../../terminal/style.ts'
import { count, jsonLine, visible } from '../../terminal/text.ts'

interface WatchView {
  /** `name` is set if a single lock is being watched. */
  update(name: string | undefined, reports: readonly LockReport[]): void
  showError(message: string): void
}

/** Redraws the terminal after each poll. */
export class ScreenView implements WatchView {
  readonly #screen: Screen
  readonly #io: CommandStreams

  constructor(screen: Screen, io: CommandStreams) {
    this.#screen = screen
    this.#io = io
  }

  update(name: string | undefined, reports: readonly LockReport[]): void {
    const [report] = reports
    const style = tableOptionsFor(this.#io)
    if (name === undefined) {
      this.#draw(reports.length === 0 ? ['No lock is held.'] : formatLockTable(reports, style))
    } else if (report === undefined) {
      this.#draw(hardWrap(`${visible(name)}: nobody holds it or waits for it.`, style.width))
    } else {
      this.#draw(formatLockDetails(report, style))
    }
  }

  showError(message: string): void {
    const lines = hardWrap(visible(message), widthFor(this.#io))
    this.#draw(lines.map((line) => styleFor(this.#io).bad(line)))
  }

  #draw(body: readonly string[]): void {
    const header = truncate(`${formatStartTime(1)}  q or Ctrl-C ends`, widthFor(this.#io))
    this.#screen.draw([styleFor(this.#io).dim(header), '', ...body])
  }
}

/** Prints a line of text or JSON for each lock that changed. */
export class LogView implements WatchView {
  readonly #stdout: NodeJS.WritableStream
  readonly #json: boolean
  #previous = new Map<string, string>()
  #started = false
  /** Set during an outage, to avoid repeating the same error. */
  #lastError: string | undefined

  constructor(stdout: NodeJS.WritableStream, json: boolean) {
    this.#stdout = stdout
    this.#json = json
  }

  update(name: string | undefined, reports: readonly LockReport[]): void {
    const current = new Map(reports.map((report) => [report.name, fingerprint(report)]))
    // Print every lock again after an outage, so that the log shows when it ended.
    const hasRecovered = this.#lastError !== undefined
    this.#lastError = undefined
    if (hasRecovered) this.#started = false
    for (const report of reports) {
      const hasChanged = this.#previous.get(report.name) !== current.get(report.name)
      if (hasRecovered || hasChanged) this.#writeLock(report.name, report)
    }
    for (const lock of this.#previous.keys()) if (!current.has(lock)) this.#writeLock(lock, null)
    // Report a named lock even if it is free from the start.
    const isReported = name === undefined || current.has(name) || this.#previous.has(name)
    if (!this.#started && !isReported) this.#writeLock(name, null)
    this.#previous = current
    this.#started = true
  }

  showError(message: string): void {
    if (message === this.#lastError) return
    this.#lastError = message
    this.#write(this.#json ? { error: message } : `error: ${visible(message)}`)
  }

  #writeLock(name: string, report: LockReport | null): void {
    if (this.#json) this.#write(lockToJson(name, report))
    else this.#write(report === null ? `${visible(name)}: free` : summarize(report))
  }

  #write(text: string | object): void {
    const at = new Date().toISOString()
    const line = typeof text === 'string' ? `${at} ${text}` : jsonLine({ at, ...text })
    this.#stdout.write(`${line}\n`)
  }
}

/** Covers holders and waiters but not TTLs, so that renewals do not count as changes. */
function fingerprint({ holders, waiters, waiting }: LockReport): string {
  const held = holders.map(({ identity, fence }) => [identity, fence])
  return JSON.stringify([held, waiters.map(({ identity }) => identity), waiting])
}

function summarize(report: LockReport): string {
  const { name, holders, waiting } = report
  const held =
    holders.length === 0
      ? 'held by nobody'
      : `held by ${holders.map((holder) => `${describeOwner(holder)}, fence ${holder.fence}`).join('; ')}`
  return `${visible(name)} (${describeKind(report)}): ${held}; ${count(waiting, 'waiter')}`
}

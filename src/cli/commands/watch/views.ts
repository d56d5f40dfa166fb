import type { LockReport, Recovery } from '../../../index.ts'
import { displayName } from '../../common/errors/echo.ts'
import {
  describeKind,
  describeOwner,
  formatLockDetails,
  formatLockTable,
  formatStartTime,
  lockToJson,
} from '../../common/reports/lock-format.ts'
import {
  formatRecovery,
  recoveryNotice,
  summarizeRecovery,
} from '../../common/reports/recovery-format.ts'
import { hardWrap, truncate } from '../../terminal/layout.ts'
import type { Screen } from '../../terminal/screen.ts'
import type { CommandStreams } from '../../terminal/streams.ts'
import { styleFor, tableOptionsFor, widthFor } from '../../terminal/style.ts'
import { count, jsonLine, visible } from '../../terminal/text.ts'

interface SampleNotes {
  readonly deadlocked: ReadonlySet<string>
  readonly isScanning: boolean
}

interface ScreenTexts {
  readonly sampling: string
  /** Shown below an empty result. */
  readonly empty: string
}

interface WatchView {
  /** `name` is set if a single lock is being watched. Its pause is then in its report. */
  update(
    name: string | undefined,
    reports: readonly LockReport[],
    recovery: Recovery | null,
    notes: SampleNotes,
  ): void
  showError(message: string): void
}

/** Redraws the terminal after each poll. */
export class ScreenView implements WatchView {
  readonly #screen: Screen
  readonly #io: CommandStreams
  readonly #texts: ScreenTexts

  constructor(screen: Screen, io: CommandStreams, texts: ScreenTexts) {
    this.#texts = texts
    this.#screen = screen
    this.#io = io
  }

  update(
    name: string | undefined,
    reports: readonly LockReport[],
    recovery: Recovery | null,
    { deadlocked, isScanning }: SampleNotes,
  ): void {
    const [report] = reports
    const style = tableOptionsFor(this.#io)
    const wrapIf = (applies: boolean, text: string): string[] =>
      applies ? hardWrap(text, style.width) : []
    const empty = wrapIf(report === undefined, this.#texts.empty)
    const alerts = [
      ...wrapIf(deadlocked.size > 0, describeDeadlocked(deadlocked)).map(styleFor(this.#io).bad),
      ...wrapIf(isScanning, 'Scanning a large database slowly: new locks appear late.'),
    ]
    if (name === undefined) {
      const notice = recovery === null ? [] : hardWrap(summarizeRecovery(recovery), style.width)
      const none = recovery?.scope === 'server' ? [] : ['No lock is held.']
      const table = reports.length === 0 ? none : formatLockTable(reports, style)
      this.#draw([...notice, ...alerts, ...table, ...empty])
    } else if (report === undefined) {
      this.#draw([
        ...hardWrap(`${visible(displayName(name))}: no holders or waiters.`, style.width),
        ...empty,
      ])
    } else {
      this.#draw([...alerts, ...formatLockDetails(report, style)])
    }
  }

  showError(message: string): void {
    const lines = hardWrap(visible(message), widthFor(this.#io))
    this.#draw(lines.map((line) => styleFor(this.#io).bad(line)))
  }

  #draw(body: readonly string[]): void {
    const header = truncate(
      `${formatStartTime(1)}  q or Ctrl-C to quit  ${this.#texts.sampling}`,
      widthFor(this.#io),
    )
    this.#screen.draw([styleFor(this.#io).dim(header), '', ...body])
  }
}

/** Prints a line of text or JSON for each lock that changed. */
export class LogView implements WatchView {
  readonly #io: CommandStreams
  readonly #json: boolean
  #previous = new Map<string, string>()
  #started = false
  #deadlocked: ReadonlySet<string> = new Set()
  #recoveryScope: Recovery['scope'] | undefined
  /** Set during an outage, to avoid repeating the same error. */
  #lastError: string | undefined

  constructor(io: CommandStreams, json: boolean) {
    this.#io = io
    this.#json = json
  }

  update(
    name: string | undefined,
    reports: readonly LockReport[],
    recovery: Recovery | null,
    { deadlocked }: SampleNotes,
  ): void {
    this.#updateRecovery(recovery)
    if ([...deadlocked].some((lock) => !this.#deadlocked.has(lock))) {
      this.#write(describeDeadlocked(deadlocked))
    }
    this.#deadlocked = deadlocked
    const current = new Map(reports.map((report) => [report.name, fingerprint(report)]))
    // Print every lock again after an outage, so that the log shows when it ended.
    const hasRecovered = this.#lastError !== undefined
    this.#lastError = undefined
    if (hasRecovered) this.#started = false
    for (const report of reports) {
      const hasChanged = this.#previous.get(report.name) !== current.get(report.name)
      if (hasRecovered || hasChanged) this.#writeLock(report.name, report)
    }
    for (const [lock, previous] of this.#previous) {
      if (current.has(lock)) continue
      // A lease that is missing during the server's pause may return.
      if (recovery?.scope === 'server') current.set(lock, previous)
      else this.#writeLock(lock, null)
    }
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

  #updateRecovery(recovery: Recovery | null): void {
    if (recovery?.scope === this.#recoveryScope) return
    this.#recoveryScope = recovery?.scope
    if (this.#json) this.#write(recoveryNotice(recovery), this.#io.stderr)
    else this.#write(summarizeRecovery(recovery))
  }

  #writeLock(name: string, report: LockReport | null): void {
    if (this.#json) this.#write(lockToJson(name, report))
    else this.#write(report === null ? `${visible(displayName(name))}: free` : summarize(report))
  }

  #write(text: string | object, stream: NodeJS.WritableStream = this.#io.stdout): void {
    const at = new Date().toISOString()
    const line = typeof text === 'string' ? `${at} ${text}` : jsonLine({ at, ...text })
    stream.write(`${line}\n`)
  }
}

function describeDeadlocked(names: ReadonlySet<string>): string {
  const list = truncate(visible([...names].join(', ')), 120)
  return `Possible deadlock: ${list}. See holdfast status.`
}

/** Covers holders and waiters but not TTLs, so that renewals do not count as changes. */
function fingerprint({ holders, waiters, waiting, recovery }: LockReport): string {
  const held = holders.map(({ identity, fence }) => [identity, fence])
  return JSON.stringify([held, waiters.map(({ identity }) => identity), waiting, recovery?.scope])
}

function summarize(report: LockReport): string {
  const { name, holders, waiting, recovery } = report
  const queue = `${recovery ? `${formatRecovery(recovery)}; ` : ''}${count(waiting, 'waiter')}`
  if (recovery && holders.length === 0) return `${visible(name)}: ${queue}`
  const held =
    holders.length === 0
      ? 'not held'
      : `held by ${holders.map((holder) => `${describeOwner(holder)}, fencing token ${holder.fence}`).join('; ')}`
  return `${visible(name)} (${describeKind(report)}): ${held}; ${queue}`
}

import { displayWidth, hardWrap } from '../../../terminal/layout.ts'
import { LiveFooter } from '../../../terminal/live-footer.ts'
import type { CommandStreams } from '../../../terminal/streams.ts'
import { supportsColor } from '../../../terminal/style.ts'
import { visible } from '../../../terminal/text.ts'
import type { Reporter } from '../scene/coordinator.ts'
import type { DemoEvent, SceneConfig } from '../scene/protocol.ts'
import type { SceneState } from '../scene/state.ts'
import type { Summary } from '../scene/summary.ts'
import { describeEvent, describeResult, describeScene, suggestRedis } from './messages.ts'
import { renderStatusPanel } from './status-panel.ts'
import { createTheme, type Theme } from './theme.ts'
import { renderTimeline } from './timeline.ts'

const MIN_WIDTH_FOR_VALUES = 110

/** Prints an event log and a timeline. A colour terminal also gets a live status panel. */
export class TextReporter implements Reporter {
  readonly #streams: CommandStreams
  readonly #theme: Theme
  readonly #logged = new Set<string>()
  #footer: LiveFooter | undefined
  #nameWidth = 0
  #hint = ''

  constructor(streams: CommandStreams) {
    this.#streams = streams
    this.#theme = createTheme(streams)
  }

  start(config: SceneConfig): void {
    if (supportsColor(this.#streams)) this.#footer = new LiveFooter(this.#streams.stdout)
    if (config.backend.tempFolder) this.#hint = suggestRedis(config, this.#streams.env)
    this.#nameWidth = (config.scene === 'crash' ? 'store' : `P${config.processes}`).length
    const intro = [`Using ${config.backend.description}.`, describeScene(config), '']
    this.#print(intro.flatMap((text) => this.#wrap('', text)))
  }

  update(events: readonly DemoEvent[], { workers }: SceneState): void {
    const lines = events.flatMap((event) => (this.#shouldLog(event) ? this.#format(event) : []))
    // Leave a few rows of the log visible above the panel.
    const height = (this.#streams.stdout.rows || 24) - 4
    this.#print(lines, this.#footer && renderStatusPanel(workers, this.#width, height, this.#theme))
  }

  finish(summary: Summary, { workers }: SceneState): void {
    const { bold, dim, good, bad } = this.#theme
    const lines = ['']
    if (summary.intervals.length > 0) {
      lines.push(bold('Timeline'), '', ...renderTimeline(workers, this.#width, this.#theme), '')
    }
    if (!summary.interrupted) {
      const rows = Object.entries({
        granted: `${summary.granted} of ${summary.processes}`,
        refused: summary.refused,
        ...(summary.scene === 'crash' && { 'late writes rejected': summary.staleWritesRefused }),
        overlaps: summary.overlaps,
        'max concurrent holders': summary.maxConcurrentHolders,
      }).map(([label, value]) => `  ${label.padEnd(24)}${value}`)
      lines.push(bold('Results'), '', ...rows, '')
    }
    lines.push(...this.#wrap(`  ${summary.ok ? good('✔') : bad('✖')} `, describeResult(summary)))
    if (summary.ok && this.#hint) lines.push(...this.#wrap('    ', this.#hint, dim))
    this.#print(lines)
    this.#footer?.close()
  }

  /** Logs only a worker's first queue position and, without a panel, each quarter of its task. */
  #shouldLog(event: DemoEvent): boolean {
    if (event.type !== 'waits' && event.type !== 'executes') return true
    if (event.type === 'executes' && (this.#footer || event.progress === 1)) return false
    const step = event.type === 'waits' ? 'waits' : Math.floor(event.progress * 4)
    const key = `${event.process} ${step}`
    if (this.#logged.has(key)) return false
    this.#logged.add(key)
    return true
  }

  #format(event: DemoEvent): string[] {
    const theme = this.#theme
    const showValue = !this.#streams.stdout.isTTY || this.#width >= MIN_WIDTH_FOR_VALUES
    const [text, style] = describeEvent(event, showValue)
    if (text === undefined) return []
    const time = theme.dim(`${(event.atMs / 1000).toFixed(3)} s`.padStart(9))
    const worker = theme.worker(event.process, event.process.padEnd(this.#nameWidth))
    const actor = event.type === 'writes' ? theme.bold('store') : worker
    return this.#wrap(`${time}  ${actor}  `, text, style && theme[style])
  }

  /** Escapes the text, which may quote a server. On a terminal, wraps it with a hanging indent. */
  #wrap(prefix: string, text: string, style = (line: string) => line): string[] {
    const indent = ' '.repeat(displayWidth(prefix))
    const width = this.#streams.stdout.isTTY ? Math.max(12, this.#width - indent.length) : Infinity
    return hardWrap(visible(text), width).map((line, index) =>
      this.#theme.symbols((index === 0 ? prefix : indent) + style(line)),
    )
  }

  #print(lines: readonly string[], panel: readonly string[] = []): void {
    if (this.#footer) this.#footer.update(lines, panel)
    else if (lines.length > 0) this.#streams.stdout.write(`${lines.join('\n')}\n`)
  }

  get #width(): number {
    return Math.max(24, (this.#streams.stdout.columns || 80) - 1)
  }
}

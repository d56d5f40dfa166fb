import { type InspectColor, styleText } from 'node:util'
import type { CommandStreams } from './streams.ts'
import type { TableOptions } from './table.ts'

export type Style = Readonly<
  Record<'bold' | 'dim' | 'good' | 'warn' | 'bad', (text: string) => string>
>

/** Whether stdout is a terminal that understands escape sequences. */
export function isAnsiTerminal({ stdout, env }: CommandStreams): boolean {
  return stdout.isTTY === true && env['TERM'] !== 'dumb'
}

export function supportsColor(streams: CommandStreams): boolean {
  return isAnsiTerminal(streams) && !streams.env['NO_COLOR']
}

/** Applies one style to text for stdout, or returns the text unchanged if colours are off. */
export function styler(streams: CommandStreams, style: InspectColor): (text: string) => string {
  if (!supportsColor(streams)) return (text) => text
  // Node would check the stdout of the process, which need not be that of `streams`.
  return (text) => styleText(style, text, { validateStream: false })
}

export function styleFor(streams: CommandStreams): Style {
  return {
    bold: styler(streams, 'bold'),
    dim: styler(streams, 'dim'),
    good: styler(streams, 'green'),
    warn: styler(streams, 'yellow'),
    bad: styler(streams, 'red'),
  }
}

/** Files and pipes get wide lines, so that cells are rarely truncated. */
const PIPE_WIDTH = 160

export function widthFor({ stdout }: CommandStreams): number {
  return stdout.isTTY ? Math.max(20, stdout.columns || 80) : PIPE_WIDTH
}

export function tableOptionsFor(streams: CommandStreams): TableOptions {
  return { width: widthFor(streams), styleHeader: styleFor(streams).dim }
}

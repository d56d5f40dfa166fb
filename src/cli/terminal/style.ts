import picocolors from 'picocolors'
import type { CommandStreams } from './streams.ts'
import type { TableOptions } from './table.ts'

export type Style = Readonly<
  Record<'bold' | 'dim' | 'good' | 'warn' | 'bad', (text: string) => string>
>

/** Whether stdout is a terminal that understands escape sequences. */
export function isAnsiTerminal({ stdout, env }: CommandStreams): boolean {
  return stdout.isTTY === true && env['TERM'] !== 'dumb'
}

/** Replaces the detection in picocolors, which also colours pipes in CI and on Windows. */
export function supportsColor(streams: CommandStreams): boolean {
  return isAnsiTerminal(streams) && !streams.env['NO_COLOR']
}

/** Text styles for stdout. They return the text unchanged if colours are off. */
export function styleFor(streams: CommandStreams): Style {
  const { bold, dim, green, yellow, red } = picocolors.createColors(supportsColor(streams))
  return { bold, dim, good: green, warn: yellow, bad: red }
}

/** Files and pipes get wide lines, so that cells are rarely truncated. */
const PIPE_WIDTH = 160

export function widthFor({ stdout }: CommandStreams): number {
  return stdout.isTTY ? Math.max(20, stdout.columns || 80) : PIPE_WIDTH
}

export function tableOptionsFor(streams: CommandStreams): TableOptions {
  return { width: widthFor(streams), styleHeader: styleFor(streams).dim }
}

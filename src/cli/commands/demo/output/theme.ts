import type { CommandStreams } from '../../../terminal/streams.ts'
import { type Style, styleFor, styler } from '../../../terminal/style.ts'

export interface Theme extends Style {
  /** Applies the colour of the named worker. */
  worker(name: string, text: string): string
  /** Replaces drawing characters with ASCII on terminals that lack them. */
  symbols(text: string): string
}

const UNICODE = '█░·╳─└┬✔✖'
const ASCII = '#-.x-+++x'

export function createTheme(streams: CommandStreams): Theme {
  // Red and green are reserved for failure and success.
  const hues = ['cyan', 'yellow', 'magenta', 'blue'] as const
  const palette = [...hues, ...hues.map((hue) => `${hue}Bright` as const)].map((hue) =>
    styler(streams, hue),
  )
  const isAscii = ['dumb', 'linux'].includes(streams.env['TERM'] ?? '')
  const toAscii = (char: string): string => ASCII[UNICODE.indexOf(char)] ?? char
  return {
    ...styleFor(streams),
    worker: (name, text) => palette[(Number(name.slice(1)) - 1) % palette.length]?.(text) ?? text,
    symbols: (text) => (isAscii ? text.replace(/[^ -~]/g, toAscii) : text),
  }
}

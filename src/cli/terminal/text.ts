/** A duration for people, in the two largest units that matter. */
export function duration(ms: number): string {
  if (!Number.isFinite(ms)) return 'no end'
  if (ms < 1) return `${Math.round(ms * 1000)} µs`
  if (ms < 1000) return `${ms < 10 ? Math.round(ms * 10) / 10 : Math.round(ms)} ms`
  const seconds = Math.round(ms / 1000)
  if (ms < 9950) return `${Math.round(ms / 100) / 10} s`
  if (seconds < 60) return `${seconds} s`
  if (seconds < 3600) return pair(Math.floor(seconds / 60), 'min', seconds % 60, 's')
  const minutes = Math.floor(seconds / 60)
  if (minutes < 1440) return pair(Math.floor(minutes / 60), 'h', minutes % 60, 'min')
  const hours = Math.floor(minutes / 60)
  return pair(Math.floor(hours / 24), 'd', hours % 24, 'h')
}

function pair(large: number, unit: string, small: number, smallUnit: string): string {
  return small === 0 ? `${large} ${unit}` : `${large} ${unit} ${small} ${smallUnit}`
}

/** A count with its noun: "1 waiter", "3 waiters". */
export function count(n: number, noun: string): string {
  return `${n} ${noun}${n === 1 ? '' : 's'}`
}

// Control characters, and what turns text around or hides in it, could forge a line.
const UNSAFE = /[\p{Cc}\p{Cf}\u2028\u2029]/gu

/** Text of others as it may be written to a terminal: control characters are escaped. */
export function visible(text: string): string {
  return text.replace(UNSAFE, (one) => {
    const short = { '\n': '\\n', '\t': '\\t', '\r': '\\r', '\0': '\\0' }[one]
    return short ?? `\\u{${one.codePointAt(0)?.toString(16)}}`
  })
}

/** JSON that may be written to a terminal: the same value, without raw control characters. */
export function jsonLine(
  value: object,
  replacer?: (key: string, value: unknown) => unknown,
): string {
  return JSON.stringify(value, replacer).replace(UNSAFE, (one) => {
    const units = Array.from({ length: one.length }, (_, at) => one.charCodeAt(at))
    return units.map((unit) => `\\u${unit.toString(16).padStart(4, '0')}`).join('')
  })
}

/** Control, bidirectional and zero-width characters can forge log lines and terminal output. */
export const UNPRINTABLE: RegExp = /[\p{Cc}\p{Cf}\u2028\u2029]/gu

/** Escapes control characters, so that untrusted text is safe to print. */
export function visible(text: string): string {
  return text.replace(UNPRINTABLE, (char) => {
    const short = { '\n': '\\n', '\t': '\\t', '\r': '\\r', '\0': '\\0' }[char]
    return short ?? `\\u{${char.codePointAt(0)?.toString(16)}}`
  })
}

/** Like `JSON.stringify`, but also escapes characters that are unsafe to print. */
export function jsonLine(
  value: object | string,
  replacer?: (key: string, value: unknown) => unknown,
): string {
  return JSON.stringify(value, replacer).replace(UNPRINTABLE, (char) => {
    const units = Array.from({ length: char.length }, (_, index) => char.charCodeAt(index))
    return units.map((unit) => `\\u${unit.toString(16).padStart(4, '0')}`).join('')
  })
}

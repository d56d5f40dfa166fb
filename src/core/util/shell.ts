/** Terminal output escapes these, so a command must not contain them literally. */
const UNPRINTABLE = /[\p{Cc}\p{Cf}\u2028\u2029]/gu

/** Quotes a word for a POSIX shell. Unprintable characters need `$'…'`, as in bash and zsh. */
export function shellQuote(text: string): string {
  // zsh expands a leading "=".
  if (/^(?!=)[\w@%+=:,./-]+$/.test(text)) return text
  const bytes = (char: string): string => encodeURIComponent(char).replaceAll('%', '\\x')
  return `'${text.replaceAll("'", "'\\''").replace(UNPRINTABLE, (char) => `'$'${bytes(char)}''`)}'`
}

/** An option with its value, which must be attached if it looks like an option itself. */
export function shellOption(name: string, value: string): string {
  return `--${name}${value.startsWith('-') ? '=' : ' '}${shellQuote(value)}`
}

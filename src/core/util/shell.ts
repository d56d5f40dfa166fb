import { UNPRINTABLE } from './printable.ts'

/** Quotes a word for a POSIX shell. Unprintable characters need `$'…'`, as in bash and zsh. */
export function shellQuote(text: string): string {
  // zsh expands a leading "=".
  if (/^(?!=)[\w@%+=:,./-]+$/.test(text)) return text
  const bytes = (char: string): string => encodeURIComponent(char).replaceAll('%', '\\x')
  // A shell would drop a NUL, and the command would then name another lock.
  const escaped = text.replaceAll('\0', '␀').replaceAll("'", "'\\''")
  // Terminal output escapes these, so a command must not contain them literally.
  return `'${escaped.replace(UNPRINTABLE, (char) => `'$'${bytes(char)}''`)}'`
}

/** An option with its value, which must be attached if it looks like an option itself. */
export function shellOption(name: string, value: string): string {
  return `--${name}${value.startsWith('-') ? '=' : ' '}${shellQuote(value)}`
}

/** A command's last argument, which must not be read as an option. */
export function shellArgument(value: string): string {
  return `${value.startsWith('-') ? '-- ' : ''}${shellQuote(value)}`
}

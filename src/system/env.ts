/**
 * Removes surrounding whitespace and quotes. Values from files often end in a newline, and Docker's
 * `--env-file` keeps quotes.
 */
export function unquote(text: string): string {
  return text
    .trim()
    .replace(/^(?:(["'`])(.*)\1|[“‘](.*)[”’])$/s, '$2$3')
    .trim()
}

/** Reads an environment variable without surrounding whitespace and quotes. */
export function readEnv(name: string, env: NodeJS.ProcessEnv = process.env): string | undefined {
  const value = env[name]
  return value === undefined ? undefined : unquote(value)
}

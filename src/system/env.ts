/**
 * Reads an environment variable without surrounding whitespace and quotes. Values from files often
 * end in a newline, and Docker's `--env-file` keeps quotes.
 */
export function readEnv(name: string, env: NodeJS.ProcessEnv = process.env): string | undefined {
  return env[name]
    ?.trim()
    .replace(/^(["'])(.*)\1$/s, '$2')
    .trim()
}

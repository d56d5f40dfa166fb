/**
 * The value of an environment variable as its user means it: a file may end it with a newline, and
 * docker keeps the quotes that a file of variables has around it.
 */
export function readEnv(name: string, env: NodeJS.ProcessEnv = process.env): string | undefined {
  return env[name]
    ?.trim()
    .replace(/^(["'])(.*)\1$/s, '$2')
    .trim()
}

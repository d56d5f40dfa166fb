import { jsonLine, visible } from '../terminal/text.ts'
import { hasSecret, withoutSecrets } from './secret.ts'

/** Who tells of a problem on stderr, and how. */
export interface ProblemSource {
  /** The command, as `list`; `undefined` where none is known. */
  readonly command: string | undefined
  readonly args: readonly string[]
  readonly env: NodeJS.ProcessEnv
}

/**
 * What goes wrong as a line of stderr: for people, or as an object where the arguments ask for
 * JSON, however wrong they are otherwise.
 */
export function problemLine(
  { command, args, env }: ProblemSource,
  type: 'error' | 'warning',
  message: string,
  fields: Readonly<Record<string, unknown>> = {},
): string {
  const text = withoutSecretsOf([...args, env['HOLDFAST_URL'] ?? ''], message)
  if (wantsJson(args)) {
    const who = command === undefined ? {} : { command }
    return `${jsonLine({ type, ...who, ...fields, message: text })}\n`
  }
  const who = command === undefined ? 'holdfast' : `holdfast ${command}`
  return `${who}: ${visible(type === 'warning' ? `warning: ${text}` : text)}\n`
}

function wantsJson(args: readonly string[]): boolean {
  const dashes = args.indexOf('--')
  return (dashes === -1 ? args : args.slice(0, dashes)).includes('--json')
}

/** An argument in a wrong place may hold a password as well. */
function withoutSecretsOf(words: readonly string[], message: string): string {
  return words.filter(hasSecret).reduce((text, word) => {
    // Messages also quote what they name.
    const quoted = JSON.stringify(word).slice(1, -1)
    return withoutSecrets(withoutSecrets(text, word), quoted)
  }, message)
}

import { readEnv } from '../../../system/env.ts'
import { jsonLine, visible } from '../../terminal/text.ts'
import { hideConnectionStrings } from './echo.ts'
import { redactSecrets } from './secret.ts'

export interface ProblemSource {
  /** The command name, such as `list`, if it is known. */
  readonly command: string | undefined
  readonly args: readonly string[]
  readonly env: NodeJS.ProcessEnv
}

/** Formats an error or warning for stderr. Honours `--json` even if the arguments are invalid. */
export function formatProblem(
  { command, args, env }: ProblemSource,
  type: 'error' | 'warning',
  message: string,
  fields: Readonly<Record<string, unknown>> = {},
): string {
  const urls = [...args, readEnv('HOLDFAST_URL', env) ?? '']
  const text = urls.reduce(redactSecrets, hideConnectionStrings(message, args))
  if (wantsJson(args)) {
    const origin = command === undefined ? {} : { command }
    return `${jsonLine({ type, ...origin, ...fields, message: text })}\n`
  }
  const origin = command === undefined ? 'holdfast' : `holdfast ${command}`
  return `${origin}: ${visible(type === 'warning' ? `warning: ${text}` : text)}\n`
}

function wantsJson(args: readonly string[]): boolean {
  const separator = args.indexOf('--')
  return (separator === -1 ? args : args.slice(0, separator)).includes('--json')
}

/** Warns if a command uses the default SQLite file although the user may have meant a server. */
import { defaultFileWarning, isProduction } from '../../connect/default-file.ts'
import { readEnv } from '../../system/env.ts'
import type { CommandStreams } from '../terminal/streams.ts'
import { type Arguments, stringOption } from './arguments/arguments.ts'
import type { CommandSpec } from './arguments/spec.ts'
import { resolveUrl } from './connection.ts'
import { formatProblem } from './errors/problem.ts'

/** A flag such as `--namespace` turns the default into a URL, so `resolveUrl` cannot tell. */
export function lacksUrl(args: Arguments, env: NodeJS.ProcessEnv): boolean {
  return stringOption(args, 'url') === undefined && readEnv('HOLDFAST_URL', env) === undefined
}

/** The warning for a command without a URL, if it needs one. */
export function missingUrlWarning(env: NodeJS.ProcessEnv, isCheck = false): string | undefined {
  if (!isCheck && !isProduction(env)) return undefined
  const { seen, endangers, advice } = defaultFileWarning(
    `this command got no URL${isProduction(env) ? ' in production' : ''}`,
    'Set HOLDFAST_URL or --url: holdfast does not read .env files. ' +
      "If one machine is enough, use the URL 'sqlite:'.",
  )
  return `${seen} ${endangers} ${advice}`
}

/**
 * `resolveUrl` with that warning. A check also warns outside production, because it would pass
 * whatever happens on the application's server.
 */
export function selectUrl(
  spec: CommandSpec,
  args: Arguments,
  io: CommandStreams,
  isCheck = false,
): string | undefined {
  const { env } = io
  const url = resolveUrl(args, env)
  const message = lacksUrl(args, env) ? missingUrlWarning(env, isCheck) : undefined
  if (message !== undefined) {
    const source = { command: spec.name, args: args.options['json'] ? ['--json'] : [], env }
    io.stderr.write(formatProblem(source, 'warning', message, { code: 'unset-url' }))
  }
  return url
}

/** The commands that Holdfast suggests. They stay data until they are printed. */

import { prefixSetting, type StorageLocation } from '../contract/location.ts'
import { shellArgument, shellOption } from '../util/shell.ts'

/** A flag has no value. */
export type Option = readonly [name: string, value?: string]

/** A change that advice asks for. A condition makes it safe to carry out late or twice. */
export type SuggestedAction = { readonly name: string } & (
  | { readonly action: 'release'; readonly fence: number }
  | { readonly action: 'run-now' | 'retry-failed'; readonly ifTick: number }
  | {
      readonly action: 'retry-failed'
      readonly ifError: string
      readonly prefix: string | undefined
    }
  | { readonly action: 'retry-family'; readonly since: number }
  | { readonly action: 'resume-family'; readonly ifRevision: number }
  | { readonly action: 'resume' | 'defer-family' | 'resume-family' }
)

/** A command that only the CLI has, such as one that prints a list. */
interface CommandLine {
  readonly action?: undefined
  readonly name: 'jobs' | 'list' | 'release'
  readonly options?: readonly Option[]
  /** A lock name, job name or name prefix. */
  readonly argument?: string | undefined
}

export type Command = SuggestedAction | CommandLine

function toCommandLine(command: SuggestedAction): CommandLine {
  if (command.action === 'release') {
    const options: Option[] = [['force'], ['fence', String(command.fence)]]
    return { name: 'release', options, argument: command.name }
  }
  const options: Option[] = [[command.action, command.name]]
  if ('ifTick' in command) options.push(timeOption('if-tick', command.ifTick))
  if ('ifError' in command) options.push(['if-error', command.ifError], ['same-error'])
  if ('since' in command) options.push(timeOption('since', command.since))
  // The revision of a deferral is the time of the call that stored it.
  if ('ifRevision' in command) options.push(timeOption('if-deferred-at', command.ifRevision))
  return { name: 'jobs', options, argument: 'prefix' in command ? command.prefix : undefined }
}

function timeOption(name: string, time: number): Option {
  // oxlint-disable-next-line no-restricted-globals -- It formats a stored time, and reads no clock.
  return [name, new Date(time).toJSON().replace('.000', '')]
}

/** Quotes a command for a shell. `connection` has the options that select the store. */
export function formatCommand(command: Command, connection: readonly Option[]): string {
  const { name, options = [], argument } = command.action ? toCommandLine(command) : command
  const words = [...connection, ...options].map(([option, value]) =>
    value === undefined ? `--${option}` : shellOption(option, value),
  )
  return ['holdfast', name, ...words, ...(argument ? [shellArgument(argument)] : [])].join(' ')
}

/** The settings that the application's URL may lack. A client has no URL to repeat. */
export function locationOptions(location: StorageLocation): Option[] {
  const { address, keyPrefix, namespace } = location
  const prefix = prefixSetting(location)
  const options: Option[] = namespace === undefined ? [] : [['namespace', namespace]]
  if (prefix !== undefined && prefix !== 'holdfast:') options.push(['prefix', prefix])
  if (keyPrefix && !address?.includes('://'))
    options.push(['url', `SERVER_URL?keyPrefix=${encodeURIComponent(keyPrefix)}`])
  return options
}

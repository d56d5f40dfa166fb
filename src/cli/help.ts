import type { CommandSpec, OptionSpec } from './common/arguments/spec.ts'
import { EXIT_TABLE } from './common/errors/exit.ts'
import { COMMAND_SPECS } from './specs/index.ts'
import { formatDefinitions, wrap } from './terminal/layout.ts'

/** Variables that the CLI reads. */
export const ENVIRONMENT: readonly (readonly [name: string, meaning: string])[] = [
  [
    'HOLDFAST_URL',
    'The engine URL, required unless --url is given. It keeps passwords out of the process list. holdfast does not read .env files.',
  ],
  [
    'HOLDFAST_DIRECT_URL',
    'A PostgreSQL URL that bypasses the pooler, for notifications; or false to poll.',
  ],
  ['NO_COLOR', 'Disables colours if set to a non-empty value.'],
]

/** Variables that `run` and `elect` set for the child process. */
export const CHILD_ENVIRONMENT: readonly (readonly [name: string, meaning: string])[] = [
  ['HOLDFAST_LOCK', 'Name of the lock.'],
  ['HOLDFAST_HOLDER', 'Unique ID of the lease, 32 hex digits.'],
  ['HOLDFAST_FENCE', 'Fencing token, larger than that of every earlier holder.'],
  ['HOLDFAST_ENGINE', 'Engine name, such as redis or sqlite.'],
  ['HOLDFAST_HELD', 'The leases of all enclosing runs, for deadlock detection.'],
  ['HOLDFAST_WITHIN', 'Lease IDs of all enclosing runs, outermost first.'],
]

/** For example, `-w, --wait <time>`. */
function formatOption({ name, short, value }: OptionSpec): string {
  const long = `--${name}${value === undefined ? '' : ` <${value}>`}`
  return short === undefined ? `    ${long}` : `-${short}, ${long}`
}

export function generalHelp(width: number): string {
  const commands = COMMAND_SPECS.map(({ name, summary }) => [name, summary] as const)
  return joinLines([
    ...wrap('Distributed locks with automatic renewal, queues and fencing tokens.', width),
    '',
    'Usage: holdfast <command> [options]',
    '',
    'Commands:',
    ...formatDefinitions(commands, width),
    '',
    'Options:',
    ...formatDefinitions(
      [
        ['-h, --help', 'Show this help. For a command, use holdfast <command> --help.'],
        ['-v, --version', 'Show the version.'],
      ],
      width,
    ),
    '',
    'Environment:',
    ...formatDefinitions(ENVIRONMENT, width),
    '',
    'Exit codes:',
    ...formatDefinitions(EXIT_TABLE, width),
  ])
}

export function commandHelp(spec: CommandSpec, width: number): string {
  const optionRows = spec.options.map((option) => [formatOption(option), option.text] as const)
  const examples = spec.examples.flatMap(({ text, line }) => [
    ...wrap(text, width - 2).map((part) => `  ${part}`),
    `    ${line}`,
  ])
  const environment = spec.takesCommand
    ? ['Variables passed to the command:', ...formatDefinitions(CHILD_ENVIRONMENT, width), '']
    : []
  return joinLines([
    ...wrap(spec.summary, width),
    '',
    ...spec.usage.map((form, index) => `${index === 0 ? 'Usage: ' : '       '}holdfast ${form}`),
    '',
    ...spec.description.flatMap((paragraph) => [...wrap(paragraph, width), '']),
    'Options:',
    ...formatDefinitions(optionRows, width),
    '',
    ...(spec.options.some(({ value }) => value === 'time')
      ? [...wrap('Times are in seconds unless they have a unit: ms, s, m, h or d.', width), '']
      : []),
    ...(spec.notes ?? []).flatMap((paragraph) => [...wrap(paragraph, width), '']),
    ...environment,
    'Examples:',
    ...examples,
    '',
    'Exit codes:',
    ...formatDefinitions(exitCodesFor(spec), width),
  ])
}

/** Exit codes of every command except `run` and `elect`. */
const COMMON_EXIT_CODES = ['64', '69', '70', '74']

/** A command's own exit codes, merged with the general ones that apply to it. */
export function exitCodesFor(spec: CommandSpec): readonly (readonly [string, string])[] {
  const own = spec.exitCodes ?? (spec.takesCommand ? [] : [['0', 'Success.'] as const])
  const isOwn = (code: string): boolean => own.some(([ownCode]) => ownCode === code)
  const common = EXIT_TABLE.filter(([code]) => {
    const applies = spec.takesCommand
      ? code !== '1' && code !== '74'
      : COMMON_EXIT_CODES.includes(code)
    return applies && !isOwn(code)
  })
  const order = EXIT_TABLE.map(([code]) => code)
  return [...own, ...common].sort(([a], [b]) => order.indexOf(a) - order.indexOf(b))
}

function joinLines(lines: readonly string[]): string {
  return `${lines.map((line) => line.trimEnd()).join('\n')}\n`
}

import { type ParseArgsConfig, parseArgs } from 'node:util'
import { usageError } from './exit.ts'
import type { CommandSpec } from './spec.ts'

/** Longest duration that a timer, a TTL and an engine agree on: about 24.8 days. */
export const MAX_DURATION_MS = 2_147_483_647

/** What a command was called with. */
export interface Arguments {
  /** The value of an option, `true` for a switch that is on. */
  readonly options: Readonly<Record<string, string | boolean | undefined>>
  /** What stands in front of `--`, without options. */
  readonly positionals: readonly string[]
  /** What follows after `--`; `undefined` without one. */
  readonly rest: readonly string[] | undefined
}

/** Thrown where the arguments of a command ask for its help. */
export class HelpWanted extends Error {
  readonly spec: CommandSpec

  constructor(spec: CommandSpec) {
    super('--help')
    this.spec = spec
  }
}

/** Reads the arguments of `command`, or throws the one-line error that names the wrong one. */
export function readArguments<const O extends NonNullable<ParseArgsConfig['options']>>(
  command: string,
  args: readonly string[],
  options: O,
): ReturnType<typeof parseArgs<{ args: string[]; options: O; strict: true }>>['values'] {
  try {
    return parseArgs({ args: [...args], options, strict: true } as const).values
  } catch (error) {
    throw wrongArgument(command, error)
  }
}

/** Reads the arguments that `spec` allows. Everything after `--` is left as it is. */
export function parse(spec: CommandSpec, args: readonly string[]): Arguments {
  const dashes = args.indexOf('--')
  const own = dashes === -1 ? [...args] : args.slice(0, dashes)
  const options = parserOptions(spec)
  const loose = { args: own, options, strict: false, tokens: true } as const
  const tokens: readonly Token[] = parseArgs(loose).tokens
  const commandAt = dashes === -1 ? startOfCommand(spec, tokens) : Number.POSITIVE_INFINITY
  const given = tokens.filter((token) => token.kind === 'option' && token.index < commandAt)
  const wrong = given.find(({ name = '' }) => !Object.hasOwn(options, name))
  // Before anything else is wrong; but what looks like it may be the value of another option, a
  // word behind one dash, or an option of a command that lacks its --.
  const wantsHelp = given.some(({ name, index }) => name === 'help' && index !== wrong?.index)
  if (wantsHelp) throw new HelpWanted(spec)
  if (wrong !== undefined) throw unknownOption(spec, own[wrong.index] ?? '', wrong)
  if (commandAt < own.length) throw withoutDashes(spec, own, commandAt)
  const { values, positionals } = strictly(spec, own, options)
  const rest = dashes === -1 ? undefined : args.slice(dashes + 1)
  return { options: named(spec, values as Arguments['options']), positionals, rest }
}

function strictly(spec: CommandSpec, args: string[], options: ParserOptions) {
  try {
    return parseArgs({ args, options, strict: true, allowPositionals: true })
  } catch (error) {
    throw wrongArgument(`holdfast ${spec.name}`, error)
  }
}

/** What `parseArgs` tells of one argument; several letters behind one dash share an index. */
interface Token {
  readonly kind: 'option' | 'positional' | 'option-terminator'
  readonly index: number
  readonly name?: string
  readonly rawName?: string
}

type ParserOptions = Record<string, { type: 'boolean' | 'string'; short?: string }>

function parserOptions({ options, aliases = {}, foreign = {} }: CommandSpec): ParserOptions {
  const known: ParserOptions = {}
  for (const { name, short, value } of options) {
    known[name] = { type: value === undefined ? 'boolean' : 'string', ...(short ? { short } : {}) }
  }
  const letter = (name: string) => (name.length === 1 ? { short: name } : {})
  for (const [alias, name] of Object.entries(aliases)) {
    known[alias] = { type: known[name]?.type ?? 'boolean', ...letter(alias) }
  }
  for (const name of Object.keys(foreign)) known[name] = { type: 'boolean', ...letter(name) }
  return known
}

/** The options by their own names. */
function named(
  { aliases = {}, foreign = {} }: CommandSpec,
  values: Arguments['options'],
): Arguments['options'] {
  const own: Record<string, string | boolean | undefined> = {}
  for (const [name, value] of Object.entries(values)) {
    const why = Object.hasOwn(foreign, name) ? foreign[name] : undefined
    if (why === '') continue
    if (why !== undefined) throw usageError(`${name.length === 1 ? '-' : '--'}${name}: ${why}`)
    own[Object.hasOwn(aliases, name) ? (aliases[name] ?? name) : name] = value
  }
  return own
}

/** Where a command begins that stands behind the name of the lock without a `--`. */
function startOfCommand(spec: CommandSpec, tokens: readonly Token[]): number {
  const hasLine = tokens.some(({ kind, name }) => kind === 'option' && name === 'command')
  const words = tokens.filter(({ kind }) => kind === 'positional')
  return (spec.runs && !hasLine ? words[1]?.index : undefined) ?? Number.POSITIVE_INFINITY
}

function withoutDashes(spec: CommandSpec, args: readonly string[], at: number): Error {
  const words = [...args.slice(0, at), '--', ...args.slice(at)].map(shellWord)
  return usageError(`put -- in front of the command: holdfast ${spec.name} ${words.join(' ')}`)
}

/** An option that a command does not have. One dash takes single letters only. */
function unknownOption(spec: CommandSpec, arg: string, { rawName = arg }: Token): Error {
  const see = `See holdfast ${spec.name} --help.`
  const [, word = ''] = /^-([a-z][^=]*)/i.exec(arg) ?? []
  if (word === '') return usageError(`Unknown option '${rawName}'. ${see}`)
  if (word.length === 1) return usageError(`Unknown option '${arg}'. ${see}`)
  const isKnown = Object.hasOwn(parserOptions(spec), word)
  const long = isKnown ? `write --${word}` : 'a long option has two'
  return usageError(`Unknown option '${arg}': one dash is for single letters, ${long}. ${see}`)
}

/** An argument as a shell reads it. */
export function shellWord(text: string): string {
  return /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`
}

function wrongArgument(command: string, error: unknown): Error {
  const { code, message } = error as NodeJS.ErrnoException
  const dashed = /option argument starting with a dash use '(--[^=]+=)/.exec(message)?.[1]
  if (code === 'ERR_PARSE_ARGS_INVALID_OPTION_VALUE' && dashed !== undefined) {
    const flag = dashed.slice(0, -1)
    return usageError(`${flag} lacks its value; one that starts with a dash: ${dashed}-...`)
  }
  // The first sentence names the argument; the others are advice on parseArgs itself.
  const [problem = 'the arguments cannot be read'] = message.split(/\.? (?=To )|\n/)
  return usageError(`${problem.replace(/\.$/, '')}. See ${command} --help.`)
}

/** The text of an option that takes a value. */
export function textOf({ options }: Arguments, name: string): string | undefined {
  const value = options[name]
  return typeof value === 'string' ? value : undefined
}

/** What stands beside the options, at most `most` of it; also what stands after `--`. */
export function wordsOf(spec: CommandSpec, args: Arguments, most: number): string[] {
  const words = [...args.positionals, ...(args.rest ?? [])]
  const extra = words[most]
  if (extra === undefined) return words
  const quoting = spec.completes === 'lock' ? ' Quote a name that has spaces.' : ''
  const shown = JSON.stringify(extra)
  throw usageError(`${shown} is too much.${quoting} See holdfast ${spec.name} --help.`)
}

/** The name of a lock, where a command takes that and nothing else. */
export function onlyName(spec: CommandSpec, args: Arguments): string {
  const [name] = wordsOf(spec, args, 1)
  if (name === undefined) throw usageError(`name the lock: holdfast ${spec.usage[0]}.`)
  if (name === '') throw usageError('the name of a lock must not be empty.')
  return name
}

/** Reads a whole number from `least` to `most`. */
export function readInteger(flag: string, text: string, least: number, most: number): number {
  const value = /^\d{1,10}$/.test(text) ? Number(text) : Number.NaN
  if (value >= least && value <= most) return value
  throw usageError(
    `${flag} must be a whole number from ${least} to ${most}, got ${JSON.stringify(text)}.`,
  )
}

const UNITS: Readonly<Record<string, number>> = {
  '': 1000,
  ms: 1,
  s: 1000,
  m: 60_000,
  min: 60_000,
  h: 3_600_000,
  d: 86_400_000,
}

const NUMBER = '\\d{1,10}(?:\\.\\d{0,9})?|\\.\\d{1,9}'
const TIME = new RegExp(`^(?:${NUMBER}) ?[a-z]*$|^(?:(?:${NUMBER})[a-z]+)+$`)
const PART = new RegExp(`(${NUMBER}) ?([a-z]*)`, 'g')

/** Reads a time: seconds unless it names another unit. Resolves to whole milliseconds. */
export function readMs(
  flag: string,
  text: string,
  least: number,
  most: number = MAX_DURATION_MS,
): number {
  const parts = TIME.test(text) ? [...text.matchAll(PART)] : []
  const value = parts.reduce((sum, [, number, unit = '']) => {
    return sum + Number(number) * ((Object.hasOwn(UNITS, unit) && UNITS[unit]) || Number.NaN)
  }, 0)
  // A time that is not quite nothing is not taken for none.
  const ms = value > 0 ? Math.max(1, Math.round(value)) : value
  if (parts.length > 0 && ms >= least && ms <= most) return ms
  const long =
    most >= MAX_DURATION_MS / 2 ? `${Math.floor(most / 8_640_000) / 10} days` : secondsOf(most)
  throw usageError(
    `${flag} must be a time from ${secondsOf(least)} to ${long}, ` +
      `such as 30, 0.5, 500ms, 5m or 1h30m, got ${JSON.stringify(text)}.`,
  )
}

function secondsOf(ms: number): string {
  return ms === 0 ? '0' : `${ms / 1000} ${ms === 1000 ? 'second' : 'seconds'}`
}

/** Finds commands by the properties of errors from child_process, execa and nano-spawn. */
import { programOf } from './command-lines.ts'
import { property } from './property.ts'
import { redact } from './redact.ts'

/** An error can refer to a whole request or data set. */
const MAX_VALUES = 1000
const MAX_MEMBERS = 100

/** This much of the arguments identifies a command that a message has cut short. */
const START_LENGTH = 8

const MAX_OUTPUT_LENGTH = 4000

const FAILED = 'Command failed: '

/** Keeps only the program's name of each command in `error` or in the errors that it contains. */
export function withoutArguments(text: string, error: unknown): string {
  return hideCommands(text, errorsIn(error).flatMap(commandsOf))
}

/**
 * Describes an error that contains a failed command, without the properties that repeat its
 * arguments in several notations. Returns `undefined` for any other error.
 */
export function printFailedCommand(error: unknown): string | undefined {
  const errors = errorsIn(error)
  const commands = errors.flatMap(commandsOf)
  if (commands.length === 0) return undefined
  const hide = (text: string): string => hideCommands(text, commands)
  return errors.map((each) => printError(each, hide)).join('\nCaused by: ')
}

function printError(error: unknown, hide: (text: string) => string): string {
  const message = textOf(error, 'message')
  const ending = ['code', 'status', 'signal']
    .map((key) => [key, property(error, key)] as const)
    .filter(([, value]) => typeof value === 'string' || typeof value === 'number')
    .map(([key, value]) => `  ${key}: ${String(value)}`)
  // Standard output as bytes is usually data, such as a dump.
  const output = (typeof property(error, 'stdout') === 'string' ? ['stdout', 'stderr'] : ['stderr'])
    .filter((key) => !message.includes(textOf(error, key)))
    .map((key) => `  ${key}: ${redact(hide(textOf(error, key))).slice(0, MAX_OUTPUT_LENGTH)}`)
  // The stack's own copy of the message may be older than the message.
  const frames = hide(textOf(error, 'stack')).match(/^ +at .*/gm) ?? []
  return [`${textOf(error, 'name')}: ${hide(message)}`, ...ending, ...output, ...frames].join('\n')
}

function hideCommands(text: string, commands: readonly string[]): string {
  // One command may start with another.
  const longestFirst = [...new Set(commands)].sort((a, b) => b.length - a.length)
  return longestFirst.reduce(hideStart, longestFirst.reduce(hideWhole, text))
}

function hideWhole(text: string, command: string): string {
  const program = programOf(command)
  return text.replaceAll(command, program).replaceAll(JSON.stringify(command).slice(1, -1), program)
}

/** Also removes the rest of the line, which may belong to another command with the same start. */
function hideStart(text: string, command: string): string {
  const program = programOf(command)
  const start = command.slice(0, program.length + START_LENGTH)
  if (start === command) return text
  const [before, ...rests] = text.split(start)
  const afters = rests.map((rest) => {
    let end = 0
    while (end < rest.length && rest[end] === command[start.length + end]) end++
    return rest.slice(end).replace(/^.*/, '')
  })
  return [before, ...afters].join(program)
}

/** The error, its causes, and those in its other properties, such as settled promises. */
function errorsIn(error: unknown): unknown[] {
  const found = new Set([error])
  for (const each of found) {
    for (const member of membersOf(each)) {
      if (found.size < MAX_VALUES && typeof member === 'object') found.add(member)
    }
  }
  return [...found].filter((each) => textOf(each, 'message') !== '')
}

/** Runs no getter of the application's objects, except that of a cause. */
function membersOf(value: unknown): unknown[] {
  if (typeof value !== 'object' || ArrayBuffer.isView(value)) return []
  try {
    if (Array.isArray(value)) return value.slice(0, MAX_MEMBERS)
    if (value instanceof Map || value instanceof Set)
      return [...value.values()].slice(0, MAX_MEMBERS)
    const keys = Object.getOwnPropertyNames(value).slice(0, MAX_MEMBERS)
    const members = keys.map((key): unknown => Object.getOwnPropertyDescriptor(value, key)?.value)
    return [property(value, 'cause'), ...members]
  } catch {
    // Null, or a revoked proxy.
    return []
  }
}

/** Judges by properties, because an application may have changed the message. */
function commandsOf(error: unknown): string[] {
  const has = (key: string): boolean => property(error, key) !== undefined
  return [
    textOf(error, 'cmd'),
    textOf(error, 'escapedCommand'),
    // Mail and database clients also have this property.
    has('exitCode') || has('durationMs') ? textOf(error, 'command') : '',
    // A whole command line may have been passed as the program.
    has('spawnargs') ? textOf(error, 'path') : '',
    has('pid') && has('output') ? commandOfExecSync(error) : '',
  ].filter((command) => command !== '')
}

/** This error has the command only in its message, followed by any error output. */
function commandOfExecSync(error: unknown): string {
  const [message, stderr] = [textOf(error, 'message'), textOf(error, 'stderr')]
  const start = message.indexOf(FAILED)
  if (start === -1) return ''
  const end = stderr === '' ? -1 : message.lastIndexOf(`\n${stderr}`)
  return message.slice(start + FAILED.length, end > start ? end : undefined)
}

/** Output may be bytes. Node keeps a byte order mark when it copies them into the message. */
function textOf(error: unknown, key: string): string {
  const value = property(error, key)
  if (typeof value === 'string') return value
  if (!ArrayBuffer.isView(value)) return ''
  return new TextDecoder('utf-8', { ignoreBOM: true }).decode(value as Uint8Array)
}

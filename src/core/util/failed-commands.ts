/**
 * Removes the arguments of failed commands from errors. Any argument may be a secret, so no list of
 * flags is enough. The shapes are those of Node's child_process, execa, nano-spawn and tinyexec.
 */
import { property } from './property.ts'

const MAX_ERRORS = 100

/** The pattern below overflows the stack on a word of several megabytes. */
const MAX_PREFIX_LENGTH = 2000

/** The program follows any assignments that a shell would not expand into further words. */
const PROGRAM = /^\s*(?:\w+=(?:'[^']*'|"[^"\\`(]*"|[^\s'"\\`(])*\s+)*([\w./\\:-]+)(?=\s|$)/

const FAILED = 'Command failed: '

/** An assignment, a local script, a program and a URL, or a few words and an option. */
const COMMAND_START = /\w+=|\.\/[\w./-]+ |[\w./-]+(?: ["']?\w+:\/\/|(?: [\w./-]+){0,3} --?\w)/
  .source

/**
 * Commands that only the text shows, as in a message that was copied without its error. Each pattern
 * captures a label and a command. Applications also put a command's output after the first label.
 */
const QUOTED_COMMANDS: readonly RegExp[] = [
  new RegExp(
    String.raw`(Command (?:failed|timed out|was)[^:\n]{0,80}: )((?:${COMMAND_START}).*(?:(?<=\\)\n.*)*)`,
    'g',
  ),
  /(The command `)(.*)(?=` (?:exited with|was killed by))/gs,
  /(must be a string without null bytes\. Received )(.*)/g,
]

/** Keeps only the program's name of each command in `error` or in the errors that it contains. */
export function withoutArguments(text: string, error: unknown): string {
  const commands = errorsIn(error).flatMap(commandsOf)
  // One command may start with another.
  const known = commands.sort((a, b) => b.length - a.length).reduce(hideArguments, text)
  return QUOTED_COMMANDS.reduce(hideQuoted, known)
}

/**
 * The messages, output and stack frames of an error that contains a failed command, whose other
 * properties repeat the arguments in several notations. The result still needs `withoutArguments`.
 */
export function printFailedCommand(error: unknown): string | undefined {
  const errors = errorsIn(error)
  const hasCommand = errors.some((each) => commandsOf(each).length > 0)
  return hasCommand ? errors.map(printError).join('\nCaused by: ') : undefined
}

/** The stack's own copy of the message may be older than the message. */
function printError(error: unknown): string {
  const frames = withoutArguments(textOf(error, 'stack'), error).match(/^ +at .*/gm) ?? []
  const [name, message] = [textOf(error, 'name'), textOf(error, 'message')]
  const output = textOf(error, 'stderr')
  const lines = [`${name}: ${message}`, ...(message.includes(output) ? [] : [output]), ...frames]
  return lines.join('\n')
}

function hideArguments(text: string, command: string): string {
  const program = programOf(command)
  return text.replaceAll(command, program).replaceAll(JSON.stringify(command).slice(1, -1), program)
}

function hideQuoted(text: string, pattern: RegExp): string {
  return text.replace(pattern, (_, label: string, command: string) => label + programOf(command))
}

function programOf(command: string): string {
  const program = PROGRAM.exec(command.slice(0, MAX_PREFIX_LENGTH))?.[1]
  if (program === undefined) return '…'
  return program === command ? program : `${program} …`
}

/** The error, its causes, and errors in its other properties, such as those of an AggregateError. */
function errorsIn(error: unknown): unknown[] {
  const found = new Set([error])
  for (const each of found) {
    for (const inner of innerValues(each)) {
      if (found.size < MAX_ERRORS && textOf(inner, 'message') !== '') found.add(inner)
    }
  }
  return [...found]
}

function innerValues(error: unknown): unknown[] {
  if (typeof error !== 'object') return []
  try {
    const keys = ['cause', ...Object.getOwnPropertyNames(error)]
    return keys.flatMap((key) => property(error, key))
  } catch {
    // Null, or a revoked proxy.
    return []
  }
}

/** Judges by properties, because an application may have changed the message. */
function commandsOf(error: unknown): string[] {
  const message = textOf(error, 'message')
  const has = (key: string): boolean => property(error, key) !== undefined
  return [
    textOf(error, 'cmd'),
    textOf(error, 'escapedCommand'),
    // Mail and database clients also have this property.
    has('exitCode') || has('durationMs') ? textOf(error, 'command') : '',
    // A whole command line may have been passed as the program.
    has('spawnargs') ? textOf(error, 'path') : '',
    has('pid') && has('output') ? commandOfExecSync(message, textOf(error, 'stderr')) : '',
  ].filter((command) => command !== '')
}

/** This error has the command only in its message, followed by any error output. */
function commandOfExecSync(message: string, stderr: string): string {
  const start = message.indexOf(FAILED)
  if (start === -1) return ''
  const end = stderr === '' ? -1 : message.lastIndexOf(`\n${stderr}`)
  return message.slice(start + FAILED.length, end > start ? end : undefined)
}

/** Output may be a Buffer. */
function textOf(error: unknown, key: string): string {
  const value = property(error, key)
  if (ArrayBuffer.isView(value)) return (value as Uint8Array).toString()
  return typeof value === 'string' ? value : ''
}

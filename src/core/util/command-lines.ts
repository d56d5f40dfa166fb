/** Cuts command lines to their program. Any argument may be a secret, so no list of flags is enough. */

/** The pattern below overflows the stack on a word of several megabytes. */
const MAX_PREFIX_LENGTH = 2000

/** The program follows any assignments that a shell would not expand into further words. */
const PROGRAM = /^\s*(?:\w+=(?:'[^']*'|"[^"\\`(]*"|[^\s'"\\`(])*\s+)*([\w./\\:-]+)(?=\s|$)/

/** What Node, execa and nano-spawn put before a command, and applications also before its output. */
const LABEL =
  /(Command (?:failed(?: with (?:exit code \d+|E[A-Z]+))?|(?:timed out|was)[^:\n]{0,80}): )/

/** An assignment, a local script, a program and a URL, or an option. */
const COMMAND = /^\s*(?:\w+=|\.\/\S+ |\S+ ["']?\w+:\/\/)| --?[a-z]/i

/** Output such as "curl: (22)", a stack frame, or a command that is already cut. */
const NOT_A_COMMAND = /^\s*(?:\S+:\s| {4}at |(?:\S+ )?…)/

/** The messages of tinyexec, and of Node for an invalid argument. */
const CERTAIN_COMMANDS = [
  /(?<=The command `)(?:(?!The command `).)*?(?=` (?:exited with|was killed by))/gs,
  /(?<=must be a string without null bytes\. Received ).*/g,
]

/** The program's name, followed by an ellipsis if the command has more. */
export function programOf(command: string): string {
  const program = PROGRAM.exec(command.slice(0, MAX_PREFIX_LENGTH))?.[1]
  if (program === undefined) return '…'
  return program === command ? program : `${program} …`
}

/** For commands that only the text shows, as in a message that was copied without its error. */
export function cutCommandLines(text: string): string {
  // The labels have odd indexes.
  const parts = CERTAIN_COMMANDS.reduce((rest, each) => rest.replace(each, programOf), text)
    .split(LABEL)
    .map((part, index) => (index > 0 && index % 2 === 0 ? cutScript(part) : part))
  return parts.join('')
}

/** A script can have several lines, and its output follows them. */
function cutScript(text: string): string {
  const lines = text.trimStart().split(/(?<!\\)\n/)
  if (!isCommand(lines[0] as string)) return text
  return lines.map((line) => (isCommand(line) ? programOf(line) : line)).join('\n')
}

function isCommand(line: string): boolean {
  return COMMAND.test(line) && !NOT_A_COMMAND.test(line)
}

import { write } from 'node:fs'
import { HelpRequested, parseGlobalOptions } from './common/arguments/arguments.ts'
import type { CommandSpec } from './common/arguments/spec.ts'
import { didYouMean } from './common/arguments/suggestions.ts'
import { CliError, EXIT, signalExitCode, usageError } from './common/errors/exit.ts'
import { formatProblem } from './common/errors/problem.ts'
import { OutputMonitor } from './common/output-monitor.ts'
import { onWarningDaily } from './common/warnings/warnings.ts'
import type { CommandStreams } from './terminal/streams.ts'

export { closeHungUpTerminal } from './terminal/hangup.ts'

/** Resolves to the exit code. */
type Command = (args: readonly string[], io: CommandStreams) => Promise<number>

/** Loaded lazily to keep start-up fast. */
const COMMANDS: Readonly<Record<string, () => Promise<Command>>> = {
  run: async () => (await import('./commands/run.ts')).run,
  elect: async () => (await import('./commands/elect.ts')).elect,
  status: async () => (await import('./commands/status/index.ts')).status,
  list: async () => (await import('./commands/list.ts')).list,
  show: async () => (await import('./commands/show.ts')).show,
  watch: async () => (await import('./commands/watch/index.ts')).watch,
  jobs: async () => (await import('./commands/jobs/index.ts')).jobs,
  ui: async () => (await import('./commands/ui.ts')).ui,
  release: async () => (await import('./commands/release.ts')).release,
  recovery: async () => (await import('./commands/recovery.ts')).recovery,
  doctor: async () => (await import('./commands/doctor.ts')).doctor,
  bench: async () => (await import('./commands/bench/index.ts')).bench,
  demo: async () => (await import('./commands/demo/index.ts')).demo,
  postgres: async () => (await import('./commands/postgres.ts')).postgres,
  mysql: async () => (await import('./commands/mysql.ts')).mysql,
  completion: async () => (await import('./commands/completion/index.ts')).completion,
}

/** These commands have no reason to continue once stdout is closed. */
const OUTPUT_ONLY_COMMANDS: readonly unknown[] = [
  'status',
  'list',
  'show',
  'jobs',
  'doctor',
  'bench',
]

/** Prints library warnings to stderr. */
export function logWarnings(args: readonly string[]): void {
  const { env } = process
  onWarningDaily([env['HOLDFAST_URL'], ...args].join(' '), (message) => {
    // Accessing process.stderr would make the pipe non-blocking for a child that shares it.
    write(2, formatProblem({ command: undefined, args, env }, 'warning', message), () => {})
  })
}

/** Runs the CLI and resolves to its exit code. Errors are printed as one line on stderr. */
export async function runCli(args: readonly string[], io: CommandStreams): Promise<number> {
  const [name, ...rest] = args[0] === 'help' ? toHelpFlag(args.slice(1)) : args
  const load = name !== undefined && Object.hasOwn(COMMANDS, name) ? COMMANDS[name] : undefined
  const command = load === undefined ? undefined : name
  const fail = (exitCode: number, message: string): number => {
    const source = { command, args, env: io.env }
    io.stderr.write(formatProblem(source, 'error', message, { exitCode }))
    return exitCode
  }
  try {
    const execute = await load?.()
    // run and elect share stdio with a child. Accessing the streams would make them non-blocking.
    let output = command === 'run' || command === 'elect' ? undefined : new WriteErrorTracker(io)
    let code: number
    try {
      if (OUTPUT_ONLY_COMMANDS.includes(command)) exitWhenStdoutCloses(io)
      code = await (execute ? execute(rest, io) : handleGlobalOptions(name, args, io))
    } catch (error) {
      if (!(error instanceof HelpRequested)) throw error
      output ??= new WriteErrorTracker(io)
      code = await showHelp(error.spec, io)
    }
    const failure = await output?.failure()
    if (failure === undefined) return code
    return fail(EXIT.output, `cannot write the output: ${failure}.`)
  } catch (error) {
    if (error instanceof CliError) return fail(error.exitCode, error.message)
    const description = error instanceof Error ? (error.stack ?? error.message) : String(error)
    // This is a bug in Holdfast, so include the stack trace.
    return fail(EXIT.internal, `internal error: ${description}`)
  }
}

/** `holdfast help run` is `holdfast run --help`. */
function toHelpFlag([command]: readonly string[]): string[] {
  return command === undefined ? ['--help'] : [command, '--help']
}

/** Emulates SIGPIPE. A command that is already printing its result keeps its own exit code. */
function exitWhenStdoutCloses({ stdout }: CommandStreams): void {
  let hasWriteFailed = false
  stdout.on('error', () => {
    hasWriteFailed = true
  })
  new OutputMonitor(stdout).signal.addEventListener('abort', () => {
    if (!hasWriteFailed) process.exit(signalExitCode('SIGPIPE'))
  })
}

class WriteErrorTracker {
  #failure: string | undefined

  constructor({ stdout, stderr }: CommandStreams) {
    stdout.on('error', ({ code, message }: NodeJS.ErrnoException) => {
      // EPIPE is normal when a reader such as `head` exits early.
      if (code !== 'EPIPE') this.#failure ??= message.replace(/^E\w+: |, write$/g, '')
    })
    stderr.on('error', () => {})
  }

  /** The first write error, after pending error events have been delivered. */
  async failure(): Promise<string | undefined> {
    await new Promise((resolve) => setImmediate(resolve))
    return this.#failure
  }
}

async function showHelp(spec: CommandSpec, io: CommandStreams): Promise<number> {
  const { commandHelp } = await import('./help.ts')
  io.stdout.write(commandHelp(spec, helpWidth(io)))
  return EXIT.ok
}

async function handleGlobalOptions(
  first: string | undefined,
  args: readonly string[],
  io: CommandStreams,
): Promise<number> {
  const { generalHelp } = await import('./help.ts')
  if (first === undefined) {
    io.stderr.write(generalHelp(helpWidth(io)))
    return EXIT.usage
  }
  if (!first.startsWith('-')) {
    const { COMMAND_SPECS } = await import('./specs/index.ts')
    const hint = didYouMean(first, COMMAND_SPECS, 'holdfast ')
    throw usageError(`unknown command.${hint} See holdfast --help.`)
  }
  const flags = parseGlobalOptions(args[0] === 'help' ? ['--help'] : args)
  if (!flags.help && !flags.version) throw usageError('missing command. See holdfast --help.')
  if (flags.help) {
    io.stdout.write(generalHelp(helpWidth(io)))
    return EXIT.ok
  }
  const { version } = await import('./version.ts')
  io.stdout.write(flags.json ? `{"version":"${version()}"}\n` : `${version()}\n`)
  return EXIT.ok
}

/** Falls back to the width of stderr, which is still the terminal if stdout goes to a pager. */
function helpWidth({ stdout, stderr }: CommandStreams): number {
  const { columns } = stderr as Partial<NodeJS.WriteStream>
  return Math.min(100, Math.max(40, stdout.columns || columns || 80))
}

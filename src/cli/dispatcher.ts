import { write } from 'node:fs'
import { constants } from 'node:os'
import { HelpWanted, readArguments } from './common/arguments.ts'
import { CliError, EXIT, usageError } from './common/exit.ts'
import { Reader } from './common/output-monitor.ts'
import { problemLine } from './common/problem.ts'
import type { CommandSpec } from './common/spec.ts'
import { tellWarningsDaily } from './common/warnings.ts'
import type { CommandStreams } from './terminal/streams.ts'

/** Does the work and resolves to the exit code. */
type Action = (args: readonly string[], world: CommandStreams) => Promise<number>

/** Each command is loaded when it is called for. */
const ACTIONS: Readonly<Record<string, () => Promise<Action>>> = {
  run: async () => (await import('./commands/run.ts')).run,
  elect: async () => (await import('./commands/elect.ts')).elect,
  list: async () => (await import('./commands/list.ts')).list,
  show: async () => (await import('./commands/show.ts')).showLock,
  watch: async () => (await import('./commands/watch/index.ts')).watch,
  release: async () => (await import('./commands/release.ts')).release,
  doctor: async () => (await import('./commands/doctor.ts')).doctor,
  bench: async () => (await import('./commands/bench/index.ts')).bench,
  demo: async () => (await import('./demo/index.ts')).demo,
  postgres: async () => (await import('./commands/postgres.ts')).postgres,
  completion: async () => (await import('./commands/completion/index.ts')).completion,
}

/** Those that only tell something, and so are of no use when nobody reads. */
const TELLING: readonly unknown[] = ['list', 'show', 'doctor', 'bench']

/** Tells what the library warns of on stderr, each warning once a day. */
export function tellWarnings(args: readonly string[]): void {
  const { env } = process
  tellWarningsDaily([env['HOLDFAST_URL'], ...args].join(' '), (message) => {
    // Not by process.stderr: a command may share the pipe, and this would make it non-blocking.
    write(2, problemLine({ command: undefined, args, env }, 'warning', message), () => {})
  })
}

/** Runs the command line and resolves to its exit code; problems are one line on stderr. */
export async function runCli(args: readonly string[], world: CommandStreams): Promise<number> {
  const [name, ...rest] = args[0] === 'help' ? helpAsOption(args.slice(1)) : args
  const load = name !== undefined && Object.hasOwn(ACTIONS, name) ? ACTIONS[name] : undefined
  const command = load === undefined ? undefined : name
  const tell = (exitCode: number, message: string): number => {
    const teller = { command, args, env: world.env }
    world.stderr.write(problemLine(teller, 'error', message, { exitCode }))
    return exitCode
  }
  try {
    const action = await load?.()
    // Not for a command that shares its streams: to touch the pipe here makes it non-blocking.
    let output = command === 'run' || command === 'elect' ? undefined : new Output(world)
    let code: number
    try {
      if (TELLING.includes(command)) endWithReader(world)
      code = await (action ? action(rest, world) : withoutCommand(name, args, world))
    } catch (error) {
      if (!(error instanceof HelpWanted)) throw error
      output ??= new Output(world)
      code = await showHelp(error.spec, world)
    }
    const failure = await output?.failure()
    if (failure === undefined) return code
    return tell(EXIT.output, `the output cannot be written: ${failure}.`)
  } catch (error) {
    if (error instanceof CliError) return tell(error.exitCode, error.message)
    const description = error instanceof Error ? (error.stack ?? error.message) : String(error)
    // A mistake of ours: with its stack, for a report.
    return tell(EXIT.internal, `an error inside holdfast: ${description}`)
  }
}

/** `holdfast help run` is `holdfast run --help`. */
function helpAsOption([command]: readonly string[]): string[] {
  return command === undefined ? ['--help'] : [command, '--help']
}

/** Ends this process soon after its reader left, unless its work is done and being written. */
function endWithReader({ stdout }: CommandStreams): void {
  let isWriting = false
  stdout.on('error', () => {
    isWriting = true
  })
  new Reader(stdout).gone.addEventListener('abort', () => {
    if (!isWriting) process.exit(EXIT.signal + constants.signals.SIGPIPE)
  })
}

/** What a command writes to, and whether that goes well. */
class Output {
  #failure: string | undefined

  constructor({ stdout, stderr }: CommandStreams) {
    stdout.on('error', ({ code, message }: NodeJS.ErrnoException) => {
      // A reader that left, such as `head`, wants no more; that is no mistake of anybody.
      if (code !== 'EPIPE') this.#failure ??= message.replace(/^E\w+: |, write$/g, '')
    })
    stderr.on('error', () => {})
  }

  /** Why something could not be written, once all that has failed so far is known. */
  async failure(): Promise<string | undefined> {
    await new Promise((resolve) => setImmediate(resolve))
    return this.#failure
  }
}

async function showHelp(spec: CommandSpec, world: CommandStreams): Promise<number> {
  const { commandHelp } = await import('./help.ts')
  world.stdout.write(commandHelp(spec, helpWidth(world)))
  return EXIT.ok
}

async function withoutCommand(
  first: string | undefined,
  args: readonly string[],
  world: CommandStreams,
): Promise<number> {
  const { generalHelp } = await import('./help.ts')
  if (first === undefined) {
    world.stderr.write(generalHelp(helpWidth(world)))
    return EXIT.usage
  }
  if (!first.startsWith('-')) {
    throw usageError(`unknown command ${JSON.stringify(first)}. See holdfast --help.`)
  }
  const flags = readArguments('holdfast', args[0] === 'help' ? ['--help'] : args, {
    help: { type: 'boolean', short: 'h' },
    version: { type: 'boolean', short: 'v' },
    json: { type: 'boolean' },
  })
  if (!flags.help && !flags.version) throw usageError('name a command. See holdfast --help.')
  if (flags.help) {
    world.stdout.write(generalHelp(helpWidth(world)))
    return EXIT.ok
  }
  const { version } = await import('./version.ts')
  world.stdout.write(flags.json ? `{"version":"${version()}"}\n` : `${version()}\n`)
  return EXIT.ok
}

/** As wide as the terminal, also where the help goes there through a pager, if it reads well. */
function helpWidth({ stdout, stderr }: CommandStreams): number {
  const { columns } = stderr as Partial<NodeJS.WriteStream>
  return Math.min(100, Math.max(40, stdout.columns || columns || 80))
}

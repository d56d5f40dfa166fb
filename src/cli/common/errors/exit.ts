import { constants } from 'node:os'

/** Exit codes follow sysexits.h if one fits, and the shell convention of 128 + n for signal n. */
export const EXIT = {
  ok: 0,
  failed: 1,
  usage: 64,
  mismatch: 65,
  unavailable: 69,
  internal: 70,
  output: 74,
  timeout: 75,
  lost: 79,
  /** As with timeout(1). */
  maxHold: 124,
  notExecutable: 126,
  notFound: 127,
  signal: 128,
} as const

/** Shown in `holdfast --help`, the man page and docs/reference/cli.md. */
export const EXIT_TABLE: readonly (readonly [code: string, meaning: string])[] = [
  ['0', 'Success.'],
  [
    '1',
    'The lock is unavailable (run --nonblock) or free (show), the tick has failed (run --cron), ' +
      'confirmation was declined (release, recovery end), or a check failed (status, jobs, doctor, demo).',
  ],
  ['64', 'Invalid usage.'],
  ['65', 'The name belongs to another kind of lock or to unrelated data.'],
  ['69', 'The engine is unreachable or unusable.'],
  ['70', 'Internal error.'],
  ['74', 'Output could not be written.'],
  ['75', 'The lock was not granted within --wait.'],
  ['79', 'The lease was lost while the command ran.'],
  ['124', 'The command was stopped by --max-hold.'],
  ['126', 'The command could not be executed.'],
  ['127', 'The command was not found.'],
  ['128+n', 'Signal n terminated the command or the wait.'],
  ['other', "The command's own exit code (run, elect)."],
]

/** An expected failure, reported as one line on stderr without a stack trace. */
export class CliError extends Error {
  override readonly name = 'CliError'
  readonly exitCode: number

  constructor(exitCode: number, message: string) {
    super(message)
    this.exitCode = exitCode
  }
}

/** Name the option and what it takes, but never a value: any argument may be a password. */
export function usageError(message: string): CliError {
  return new CliError(EXIT.usage, message)
}

export function signalExitCode(signal: NodeJS.Signals): number {
  return EXIT.signal + constants.signals[signal]
}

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
  notExecutable: 126,
  notFound: 127,
  signal: 128,
} as const

/** Shown in `holdfast --help`, the man page and docs/reference/cli.md. */
export const EXIT_TABLE: readonly (readonly [code: string, meaning: string])[] = [
  ['0', 'Done. With run and elect: the command ended with 0.'],
  [
    '1',
    'run: the lock is taken and --nonblock was given (-E changes it). show: nobody holds it or ' +
      'waits for it. release and recovery end: you said no. jobs, doctor and demo: something is wrong.',
  ],
  ['64', 'Wrong usage.'],
  ['65', 'The name is in use by another kind of lock, or by something that is no lock.'],
  ['69', 'The engine cannot be reached or cannot be used.'],
  ['70', 'An error inside holdfast.'],
  ['74', 'The output of holdfast cannot be written.'],
  ['75', 'Not granted within --wait (-E changes it).'],
  ['79', 'The lease was lost while the command ran; the command was stopped.'],
  ['126', 'The command cannot be executed.'],
  ['127', 'The command was not found.'],
  ['128+n', 'Signal n ended the command, or holdfast while it waited.'],
  ['other', "With run and elect: the command's own exit code."],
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

export function usageError(message: string): CliError {
  return new CliError(EXIT.usage, message)
}

export function signalExitCode(signal: NodeJS.Signals): number {
  return EXIT.signal + constants.signals[signal]
}

import { basename } from 'node:path'
import {
  type Arguments,
  MAX_DURATION_MS,
  readInteger,
  readMs,
  textOf,
} from '../common/arguments.ts'
import { EXIT, usageError } from '../common/exit.ts'
import type { CommandSpec } from '../common/spec.ts'

/** Which permits of which lock. */
export type Share =
  | { readonly kind: 'mutex' | 'read' | 'write' }
  | { readonly kind: 'semaphore'; readonly capacity: number; readonly permits: number }

/** The lease of a command and the command itself. */
export interface Wish {
  readonly name: string
  readonly command: readonly string[] | string
  /** `undefined`: as long as it takes. */
  readonly timeoutMs: number | undefined
  /** When the time to wait is over, by `performance.now()`; in the past where none was given. */
  readonly untilMs: number
  readonly ttlMs: number
  readonly graceMs: number
  readonly lockDelayMs: number
  readonly minHoldMs: number
  readonly label: string | undefined
}

const DEFAULT_TTL_MS = 30_000
const DEFAULT_GRACE_MS = 5000
const MOST_PERMITS = 2_147_483_647

/** Reads what run and elect have in common. */
export function readWish(spec: CommandSpec, args: Arguments): Wish {
  const { name, command } = readCommand(spec, args)
  const time = (option: string, least: number, usual: number, most = MAX_DURATION_MS): number => {
    const text = textOf(args, option)
    return text === undefined ? usual : readMs(`--${option}`, text, least, most)
  }
  const ttlMs = time('ttl', 1000, DEFAULT_TTL_MS, MAX_DURATION_MS / 2)
  const lockDelayMs = time('lock-delay', 0, 0, MAX_DURATION_MS / 2)
  // Renewals start after a third of the ttl and must get their chance before the stop begins.
  const mostGraceMs = ttlMs / 2 + lockDelayMs
  const graceMs = time('grace', 0, Math.min(DEFAULT_GRACE_MS, ttlMs / 4), mostGraceMs)
  const wait = textOf(args, 'wait')
  const timeoutMs = wait === undefined ? undefined : readMs('--wait', wait, 0)
  // As oncePer of the library does, and for its reasons.
  const periodMs = time('once-per', 1000, 0)
  return {
    name,
    command,
    timeoutMs,
    untilMs: performance.now() + (timeoutMs ?? Number.NEGATIVE_INFINITY),
    ttlMs,
    graceMs,
    lockDelayMs,
    minHoldMs: time('min-hold', 0, Math.floor(periodMs / 2)),
    label: textOf(args, 'label') ?? usualLabel(command),
  }
}

const EMPTY = 'the command must not be empty.'

/** The lock's name and the command, from `<name> -- command args` or `<name> -c 'line'`. */
function readCommand(
  spec: CommandSpec,
  args: Arguments,
): { name: string; command: readonly string[] | string } {
  let [name, extra] = args.positionals
  let { rest } = args
  // A name that starts with a dash stands between two `--`.
  if (name === undefined && rest !== undefined && rest.includes('--')) {
    const second = rest.indexOf('--')
    ;[name, extra] = rest.slice(0, second)
    rest = rest.slice(second + 1)
  }
  const line = textOf(args, 'command')
  const see = `See holdfast ${spec.name} --help.`
  if (name === undefined) throw usageError(`name the lock. ${see}`)
  if (name === '') throw usageError('the name of a lock must not be empty.')
  if (extra !== undefined) {
    const shown = JSON.stringify(extra)
    throw usageError(`${shown} is too much in front of the command. Quote a name that has spaces.`)
  }
  if (line !== undefined && rest !== undefined) {
    throw usageError('-c takes the place of a command after --: give one of them.')
  }
  if (line === '') throw usageError(EMPTY)
  if (line !== undefined) return { name, command: line }
  if (rest === undefined || rest.length === 0) {
    throw usageError(`give the command after --, or a line of shell with -c. ${see}`)
  }
  if (rest[0] === '') throw usageError(EMPTY)
  return { name, command: rest }
}

/** Which share of the lock `run` asks for. */
export function readShare(args: Arguments): Share {
  const { shared, exclusive } = args.options
  const capacity = textOf(args, 'capacity')
  const permits = textOf(args, 'permits')
  if (shared && exclusive) throw usageError('--shared and --exclusive exclude each other.')
  if (capacity === undefined) {
    if (permits !== undefined) throw usageError('--permits needs --capacity: how many in all?')
    return { kind: shared ? 'read' : exclusive ? 'write' : 'mutex' }
  }
  if (shared || exclusive) {
    throw usageError('--capacity makes a semaphore; it goes with neither --shared nor --exclusive.')
  }
  const all = readInteger('--capacity', capacity, 1, MOST_PERMITS)
  return {
    kind: 'semaphore',
    capacity: all,
    permits: readInteger('--permits', permits ?? '1', 1, all),
  }
}

/** The exit codes for a lock that was not granted, at once or within the time. */
export function readConflictCodes(
  args: Arguments,
): Readonly<Record<'conflict' | 'timeout' | 'once', number>> {
  const text = textOf(args, 'conflict-exit-code')
  if (text === undefined) return { conflict: EXIT.failed, timeout: EXIT.timeout, once: EXIT.ok }
  const code = readInteger('--conflict-exit-code', text, 0, 255)
  return { conflict: code, timeout: code, once: code }
}

/** The name of the program: its arguments may hold what others must not see. */
function usualLabel(command: readonly string[] | string): string | undefined {
  if (typeof command === 'string') return undefined
  return basename(command[0] ?? '').slice(0, 200) || undefined
}

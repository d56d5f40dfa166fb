import { dirname } from 'node:path'
import { EngineError, HoldfastError, type Outcome } from '../../../core/contract/errors.ts'
import { machinePath } from '../platform/machine-path.ts'

/** SQLite's primary result codes that the engine treats in their own way. */
const CODE = { busy: 5, locked: 6, readonly: 8, full: 13, protocol: 15 } as const

const BUSY =
  'other processes were in the file all the time; look for one that is stopped, or for a program ' +
  'that keeps the file locked'

const ELSEWHERE = 'or name another file or a server in the URL or in HOLDFAST_URL'

const ADVICE: Readonly<Record<number, string>> = {
  3: `access was denied; let this user read and write the file and its folder, ${ELSEWHERE}`,
  5: BUSY,
  6: BUSY,
  8: `the file or its folder cannot be written; check permissions and the mount, ${ELSEWHERE}`,
  10: 'the disk failed or is full, or something else wrote to the file',
  11: 'the file is damaged; stop every process that uses it and delete it',
  13: 'the disk is full; free some space',
  14:
    'the file cannot be opened; check that this user may read and write it and its folder, and ' +
    'that this process may open more files',
  15: BUSY,
  26: 'the file is no SQLite database; give the path of a new file, or remove this one',
}

const MACHINE_ADVICE =
  "this user may not use the machine's file; let root give its folder to a group that all of them " +
  `are in: install -d -m 2770 -g GROUP ${dirname(machinePath())}. Files that are there already ` +
  `need the same, while nobody uses them: chgrp GROUP ${machinePath()}*; chmod 660 ${machinePath()}*`

const SYSTEM: Readonly<Record<string, number>> = {
  EACCES: 3,
  EPERM: 3,
  EROFS: 8,
  EIO: 10,
  ENOSPC: 13,
  EDQUOT: 13,
  ENOENT: 14,
  ENOTDIR: 14,
  EISDIR: 14,
  ELOOP: 14,
  ENAMETOOLONG: 14,
  EMFILE: 14,
}

/** SQLite's own words for its codes: Deno tells no more of what `exec` and opening threw. */
const TEXTS: Readonly<Record<string, number>> = {
  'database is locked': CODE.busy,
  'database table is locked': CODE.locked,
  'attempt to write a readonly database': CODE.readonly,
  'disk I/O error': 10,
  'database disk image is malformed': 11,
  'database or disk is full': CODE.full,
  'unable to open database file': 14,
  'locking protocol': CODE.protocol,
  'file is not a database': 26,
}

/** The primary result code of an error from SQLite; `undefined` for any other. */
export function resultCode(error: unknown): number | undefined {
  const { errcode, code, message } = (error ?? {}) as Readonly<Record<string, unknown>>
  if (typeof errcode === 'number') return errcode & 0xff
  return code === 'ERR_SQLITE_ERROR' ? TEXTS[String(message)] : undefined
}

/** Another process is in the file. */
export function isBusy(error: unknown): boolean {
  const code = resultCode(error)
  // `SQLITE_PROTOCOL` says that a process lost the race for the log's locks too often.
  return code === CODE.busy || code === CODE.locked || code === CODE.protocol
}

/** Worth another try in a moment: nothing was done. */
export function mayPass(error: unknown): boolean {
  return isBusy(error) || (error instanceof EngineError && error.transient)
}

/**
 * The extended codes of a write that failed, and of a shared memory that could not grow. A quota or
 * a limit of the process that is used up shows so, and not as a full disk.
 */
const NO_ROOM: readonly unknown[] = [0x30a, 0x130a]

/** There is no room for what was to be written, and none of it was. */
export function isFull(error: unknown): boolean {
  const { errcode } = (error ?? {}) as { errcode?: unknown }
  return resultCode(error) === CODE.full || NO_ROOM.includes(errcode)
}

/** Nothing was written, and the connection is as good as before once the cause is mended. */
export function leavesFileIntact(error: unknown): boolean {
  return resultCode(error) === CODE.readonly || isFull(error)
}

/** A call would use up what renewals and releases may need. */
export class NoSpareError extends Error {
  readonly errcode: number = CODE.full

  constructor() {
    super('no room is left for more locks')
  }
}

/** Another process does the same in this moment. */
export class AtItError extends Error {
  readonly errcode: number = CODE.busy

  constructor() {
    super('another process is making room')
  }
}

/** A failure that is put into words here. */
export function fileError(
  operation: string,
  problem: string,
  details: { transient?: boolean; outcome?: Outcome; cause?: unknown } = {},
): EngineError {
  const { transient = false, outcome = 'none', cause } = details
  return new EngineError({
    engine: 'sqlite',
    operation,
    outcome,
    transient,
    problem,
    ...(cause === undefined ? {} : { cause }),
  })
}

/** What the core is told of a failed call; `outcome` says whether it may have been carried out. */
export function engineError(
  call: { readonly operation: string; readonly lock: string | undefined },
  path: string,
  error: unknown,
  outcome: Outcome,
): HoldfastError {
  if (error instanceof HoldfastError) return error
  const code = isFull(error) ? CODE.full : (resultCode(error) ?? systemCode(error))
  const message = error instanceof Error ? error.message : String(error)
  const isDenied = code === 3 || code === 8 || code === 14
  const advice =
    isDenied && path === machinePath() ? MACHINE_ADVICE : code === undefined ? code : ADVICE[code]
  const { operation, lock } = call
  return new EngineError({
    engine: 'sqlite',
    operation,
    lock,
    outcome,
    transient: isBusy(error),
    problem: `${advice === undefined ? message : `${advice} (${message})`}, ${JSON.stringify(path)}`,
    cause: error,
  })
}

/** The result code that says the same as an error of the file system. */
function systemCode(error: unknown): number | undefined {
  const code = (error as { code?: unknown } | null)?.code
  return typeof code === 'string' ? SYSTEM[code] : undefined
}

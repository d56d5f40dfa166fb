import { basename } from 'node:path'
import { readProcFile, readProcLink } from '../../../system/proc.ts'

const SHELL = /^(ba|da|z|k|mk|a|fi)?sh$|^busybox$/

const SIGHUP_MASK = 1n

/**
 * Whether this process was started with SIGHUP ignored. Node resets the signal's disposition before
 * any script runs, so this has to rely on indirect evidence.
 */
export function isUnderNohup(env: NodeJS.ProcessEnv): boolean {
  // Shells set `_` to the program they start, and nohup passes it on.
  if (basename(env['_'] ?? '') === 'nohup') return true
  if (process.platform !== 'linux') return false
  return hasNohupStdin() || parentShellIgnoresSighup()
}

/** nohup replaces a terminal on stdin with /dev/null, opened write-only. */
function hasNohupStdin(): boolean {
  const flags = /^flags:\s*(\d+)/m.exec(readProcFile('self/fdinfo/0') ?? '')?.[1] ?? ''
  const isWriteOnly = (Number.parseInt(flags, 8) & 3) === 1
  return isWriteOnly && readProcLink('self/fd/0') === '/dev/null'
}

/** Children inherit the signals that a shell ignores, under nohup or after `trap '' HUP`. */
function parentShellIgnoresSighup(): boolean {
  const { ppid } = process
  if (!SHELL.test(basename(readProcLink(`${ppid}/exe`) ?? ''))) return false
  const status = readProcFile(`${ppid}/status`) ?? ''
  const ignored = /^SigIgn:\s*([0-9a-f]+)/m.exec(status)?.[1] ?? '0'
  return (BigInt(`0x${ignored}`) & SIGHUP_MASK) !== 0n
}

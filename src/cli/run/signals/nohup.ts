import { readFileSync, readlinkSync } from 'node:fs'
import { basename } from 'node:path'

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
  try {
    const flags = /^flags:\s*(\d+)/m.exec(readFileSync('/proc/self/fdinfo/0', 'latin1'))?.[1] ?? ''
    const isWriteOnly = (Number.parseInt(flags, 8) & 3) === 1
    return isWriteOnly && readlinkSync('/proc/self/fd/0') === '/dev/null'
  } catch {
    return false
  }
}

/** Children inherit the signals that a shell ignores, under nohup or after `trap '' HUP`. */
function parentShellIgnoresSighup(): boolean {
  try {
    const { ppid } = process
    if (!SHELL.test(basename(readlinkSync(`/proc/${ppid}/exe`)))) return false
    const status = readFileSync(`/proc/${ppid}/status`, 'latin1')
    const ignored = /^SigIgn:\s*([0-9a-f]+)/m.exec(status)?.[1] ?? '0'
    return (BigInt(`0x${ignored}`) & SIGHUP_MASK) !== 0n
  } catch {
    return false
  }
}

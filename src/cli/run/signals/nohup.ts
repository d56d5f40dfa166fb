import { readFileSync, readlinkSync } from 'node:fs'
import { basename } from 'node:path'

const SHELL = /^(ba|da|z|k|mk|a|fi)?sh$|^busybox$/

/** The bit of SIGHUP in the masks of /proc. */
const HANGUP = 1n

/**
 * Whether this process was started to outlive its terminal, as by nohup. Node resets an ignored
 * SIGHUP before it runs any script, so that only the traces of it can be seen.
 */
export function outlivesTerminal(env: NodeJS.ProcessEnv): boolean {
  // Shells tell a program what they started, and nohup hands that on.
  if (basename(env['_'] ?? '') === 'nohup') return true
  if (process.platform !== 'linux') return false
  return hasInputOfNohup() || isIgnoredByShell()
}

/** In place of a terminal nohup gives its program an input that cannot be read. */
function hasInputOfNohup(): boolean {
  try {
    const flags = /^flags:\s*(\d+)/m.exec(readFileSync('/proc/self/fdinfo/0', 'latin1'))?.[1] ?? ''
    const isWriteOnly = (Number.parseInt(flags, 8) & 3) === 1
    return isWriteOnly && readlinkSync('/proc/self/fd/0') === '/dev/null'
  } catch {
    return false
  }
}

/** What a shell ignores, as under nohup or after `trap '' HUP`, its programs ignore too. */
function isIgnoredByShell(): boolean {
  try {
    const { ppid } = process
    if (!SHELL.test(basename(readlinkSync(`/proc/${ppid}/exe`)))) return false
    const status = readFileSync(`/proc/${ppid}/status`, 'latin1')
    const ignored = /^SigIgn:\s*([0-9a-f]+)/m.exec(status)?.[1] ?? '0'
    return (BigInt(`0x${ignored}`) & HANGUP) !== 0n
  } catch {
    return false
  }
}

import { readlinkSync } from 'node:fs'
import { type ProcStat, readProcStat } from '../../../system/proc.ts'

/** Identifies a process on this machine, even if its pid is reused. */
export interface ProcessIdentity {
  readonly pid: number
  /** The start time in clock ticks since boot, or `''` if unavailable. */
  readonly started: string
  /** The PID namespace, or `''` on platforms without namespaces. */
  readonly namespace: string
}

export function currentProcess(): ProcessIdentity {
  let namespace = ''
  if (process.platform === 'linux') {
    try {
      namespace = readlinkSync('/proc/self/ns/pid')
    } catch {
      // `hasExited` never declares a process in an unknown namespace dead.
      namespace = 'unknown'
    }
  }
  return { pid: process.pid, started: readStat('self')?.startTime ?? '', namespace }
}

/**
 * Returns true only if the process has certainly exited. Only a `thorough` check detects zombies
 * and reused pids.
 */
export function hasExited(peer: ProcessIdentity, self: ProcessIdentity, thorough = true): boolean {
  if (peer.namespace !== self.namespace || peer.namespace === 'unknown') return false
  if (peer.pid === self.pid && peer.started === self.started) return false
  try {
    process.kill(peer.pid, 0)
  } catch (error) {
    if ((error as NodeJS.ErrnoException).code === 'ESRCH') return true
  }
  if (!thorough) return false
  const stat = readStat(peer.pid)
  if (stat === undefined) return false
  if (stat.state === 'Z' || stat.state === 'X') return true
  // A different start time means that the pid was reused.
  return peer.started !== '' && stat.startTime !== '' && stat.startTime !== peer.started
}

let procMatchesNamespace: boolean | undefined

/** In a new PID namespace, /proc may still show the pids of the parent namespace. */
function isOwnProc(): boolean {
  try {
    procMatchesNamespace ??= readlinkSync('/proc/self') === String(process.pid)
  } catch {
    procMatchesNamespace = false
  }
  return procMatchesNamespace
}

function readStat(pid: number | 'self'): ProcStat | undefined {
  return process.platform === 'linux' && isOwnProc() ? readProcStat(pid) : undefined
}

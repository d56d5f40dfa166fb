import { readlinkSync } from 'node:fs'
import { type ProcStat, readProcStat } from '../../../system/proc.ts'
import type { Row } from '../driver/binding.ts'

/** Identifies a process on this machine, even if its pid is reused. */
export interface ProcessIdentity {
  readonly pid: number
  /** The start time in clock ticks since boot, or `''` if unavailable. */
  readonly started: string
  /** The PID namespace, or `''` on platforms without namespaces. */
  readonly namespace: string
}

/** How long a process is assumed to stay alive after a check. */
const LIVENESS_TTL_US = 250_000

/** Reading /proc costs more than a handoff, so it is done less often. */
const THOROUGH_CHECK_US = 1_000_000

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
  return peer.started !== '' && stat.startTime !== peer.started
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

/** A cache of the other engines in the `process` table, and of whether they are alive. */
export class Peers {
  readonly #self: ProcessIdentity
  readonly #cache = new Map<number, ProcessIdentity & { readonly wakeFile: string }>()
  readonly #aliveAtUs = new Map<number, number>()
  readonly #verifiedAtUs = new Map<number, number>()
  readonly #exited = new Set<number>()

  constructor(self: ProcessIdentity) {
    this.#self = self
  }

  /** Returns `undefined` if the engine is no longer registered. */
  wakeFileOf(id: number, read: (id: number) => Row | undefined): string | undefined {
    return this.#find(id, read)?.wakeFile
  }

  hasExited(id: number, nowUs: number, read: (id: number) => Row | undefined): boolean {
    if (this.#exited.has(id)) return true
    if (nowUs - (this.#aliveAtUs.get(id) ?? Number.NEGATIVE_INFINITY) < LIVENESS_TTL_US)
      return false
    // Reread the row: a live engine removes it to give up its leases after a loss.
    this.#cache.delete(id)
    const peer = this.#find(id, read)
    const thorough =
      nowUs - (this.#verifiedAtUs.get(id) ?? Number.NEGATIVE_INFINITY) >= THOROUGH_CHECK_US
    if (peer === undefined || hasExited(peer, this.#self, thorough)) {
      this.#exited.add(id)
      this.#verifiedAtUs.delete(id)
      this.#cache.delete(id)
      this.#aliveAtUs.delete(id)
      return true
    }
    this.#aliveAtUs.set(id, nowUs)
    if (thorough) this.#verifiedAtUs.set(id, nowUs)
    return false
  }

  #find(id: number, read: (id: number) => Row | undefined) {
    const cached = this.#cache.get(id)
    if (cached !== undefined) return cached
    const row = read(id)
    if (row === undefined) return undefined
    const { bell: wakeFile, pid, started, namespace } = row
    const peer = {
      wakeFile: String(wakeFile),
      pid: Number(pid),
      started: String(started),
      namespace: String(namespace),
    }
    this.#cache.set(id, peer)
    return peer
  }
}

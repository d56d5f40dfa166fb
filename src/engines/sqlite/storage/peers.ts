import type { Row } from '../driver/binding.ts'
import { hasExited, type ProcessIdentity } from '../platform/process-identity.ts'

/** How long a process is assumed to stay alive after a check. */
const LIVENESS_TTL_US = 250_000

/** Reading /proc costs more than a handoff, so it is done less often. */
const THOROUGH_CHECK_US = 1_000_000

interface Peer extends ProcessIdentity {
  readonly wakeFile: string
}

/** Converts a row of the `process` table. */
export function toPeer({ bell, pid, started, namespace }: Row): Peer {
  return {
    wakeFile: String(bell),
    pid: Number(pid),
    started: String(started),
    namespace: String(namespace),
  }
}

/** A cache of the other engines in the `process` table, and of whether they are alive. */
export class Peers {
  readonly #self: ProcessIdentity
  readonly #readRow: (id: number) => Row | undefined
  readonly #cache = new Map<number, Peer>()
  readonly #aliveAtUs = new Map<number, number>()
  readonly #verifiedAtUs = new Map<number, number>()
  readonly #exited = new Set<number>()

  constructor(self: ProcessIdentity, readRow: (id: number) => Row | undefined) {
    this.#self = self
    this.#readRow = readRow
  }

  /** Returns `undefined` if the engine is no longer registered. */
  wakeFileOf(id: number): string | undefined {
    return this.#find(id)?.wakeFile
  }

  hasExited(id: number, nowUs: number): boolean {
    if (this.#exited.has(id)) return true
    const aliveAtUs = this.#aliveAtUs.get(id) ?? Number.NEGATIVE_INFINITY
    if (nowUs - aliveAtUs < LIVENESS_TTL_US) return false
    // Reread the row: a live engine removes it to give up its leases after a loss.
    this.#cache.delete(id)
    const peer = this.#find(id)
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

  #find(id: number): Peer | undefined {
    const cached = this.#cache.get(id)
    if (cached !== undefined) return cached
    const row = this.#readRow(id)
    if (row === undefined) return undefined
    const peer = toPeer(row)
    this.#cache.set(id, peer)
    return peer
  }
}

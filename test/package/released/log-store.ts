import type { Clock, Listing, LockLog, LogEntry, LogStore } from 'holdfast/engine'
import { SimulatedClock } from 'holdfast/testing'

interface Row extends LockLog {
  readonly keepUntil: number
  readonly listUntil: Record<Listing, number>
}

/** A server for `LogStore` clients, in memory. Tests change its fields to cause faults. */
export class ArrayServer {
  readonly clock: Clock
  rows = new Map<string, Row>()
  /** The identities with an open guard. */
  readonly guards = new Set<string>()
  recoveringSinceUs: number | undefined
  clockOffsetMs = 0
  readonly calls = { append: 0, read: 0, compact: 0 }

  constructor(clock: Clock = new SimulatedClock(1_000)) {
    this.clock = clock
  }

  get timeUs(): number {
    return 1.8e15 + Math.floor((this.clock.now() + this.clockOffsetMs) * 1000)
  }

  client(): Required<Pick<LogStore, 'prune' | 'endRecovery'>> & LogStore {
    return {
      name: 'array',
      append: async ({ name, request, keepMs, listMs }) => {
        this.calls.append += 1
        const { timeUs, recoveringSinceUs } = this
        const entry: LogEntry = { request, timeUs, recoveringSinceUs, guarded: [...this.guards] }
        const old = this.rows.get(name)
        const until = (listing: Listing) =>
          Math.max(old?.listUntil[listing] ?? 0, timeUs + listMs[listing] * 1000)
        const row = {
          snapshot: old?.snapshot ?? null,
          entries: [...(old?.entries ?? []), entry],
          keepUntil: Math.max(old?.keepUntil ?? 0, timeUs + keepMs * 1000),
          listUntil: { lock: until('lock'), result: until('result'), job: until('job') },
        }
        this.rows.set(name, row)
        return row
      },
      read: async (names) => {
        this.calls.read += 1
        const logs = new Map([...this.rows].filter(([name]) => names.includes(name)))
        return { timeUs: this.timeUs, recoveringSinceUs: this.recoveringSinceUs, logs }
      },
      compact: async (name, entries, snapshot) => {
        this.calls.compact += 1
        const row = this.rows.get(name)
        if (row === undefined || row.entries[entries.length - 1] !== entries.at(-1)) return
        this.rows.set(name, { ...row, snapshot, entries: row.entries.slice(entries.length) })
      },
      names: async ({ listing, prefix, after, limit }) =>
        [...this.rows]
          .filter(([name]) => name.startsWith(prefix) && name > after)
          .filter(([, row]) => row.listUntil[listing] > this.timeUs)
          .map(([name]) => name)
          .sort()
          .slice(0, limit),
      prune: async () => {
        const [name] = [...this.rows].find(([, row]) => row.keepUntil < this.timeUs) ?? []
        return name !== undefined && this.rows.delete(name)
      },
      endRecovery: async () => {
        this.recoveringSinceUs = undefined
      },
      close: async () => {},
    }
  }
}

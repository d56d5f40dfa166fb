import type {
  Clock,
  Engine,
  Listing,
  LockLog,
  LogEntry,
  LogPosition,
  LogStore,
} from 'holdfast/engine'
import { createEngine } from 'holdfast/engine'
import { type ContractEnvironment, SimulatedClock } from 'holdfast/testing'
import { loseReply, withLostReplies } from '../../support/faults/lost-replies.ts'
import { memoryWorld } from '../contract/memory-world.ts'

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

  /** A client that also accepts positions and shared calls. */
  fullClient(): LogStore {
    const store = this.client()
    const append: LogStore['append'] = async (one, signal) =>
      partOf(await store.append(one, signal), one.after)
    return {
      ...store,
      acceptsPositions: true,
      append,
      appendMany: (all, signal) => Promise.all(all.map((one) => append(one, signal))),
      async compactMany(all, signal) {
        for (const one of all) await store.compact(one.name, one.entries, one.snapshot, signal)
      },
      async read(names, fresh, signal, after) {
        const reading = await store.read(names, fresh, signal)
        const logs = [...reading.logs].map(
          ([name, log]) => [name, partOf(log, after?.get(name))] as const,
        )
        return { ...reading, logs: new Map(logs) }
      },
    }
  }
}

export function partOf({ snapshot, entries }: LockLog, after: LogPosition | undefined): LockLog {
  if (after === undefined) return { snapshot, entries }
  const { mark, entry } = after
  const omittedEntries =
    1 +
    entries.findIndex(
      (one) => one.timeUs === entry?.timeUs && one.request.startsWith(entry.request),
    )
  const isContained =
    snapshot?.startsWith(omittedEntries > 0 ? '{"after"' : mark) ?? omittedEntries > 0
  if (!isContained) return { snapshot, entries }
  return {
    snapshot: snapshot?.slice(0, 100) ?? null,
    entries: entries.slice(omittedEntries),
    omittedEntries,
  }
}

/** Engines from the kit in simulated time. */
export async function kitWorld(): Promise<ContractEnvironment> {
  const world = await memoryWorld()
  const server = new ArrayServer(world.clock)
  const engines: Engine[] = []
  return {
    clock: world.clock,
    advance: (ms) => world.advance(ms),
    settle: (condition) => world.settle(condition),
    async engine() {
      const store = engines.length % 2 === 0 ? server.fullClient() : server.client()
      const engine = withLostReplies(createEngine(store, { clock: world.clock }))
      engines.push(engine)
      return engine
    },
    loseReply,
    async stop() {
      for (const engine of engines) await engine.close()
      await world.stop()
    },
  }
}

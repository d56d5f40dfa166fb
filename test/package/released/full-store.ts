// A store with the optional methods of version 0.3.0: positions and shared calls.
import type { Compaction, LockLog, LogPosition, LogStore } from 'holdfast/engine'
import type { ArrayServer } from './log-store.ts'

export function fullStore(server: ArrayServer): LogStore {
  const store = server.client()
  const append: LogStore['append'] = async (one, signal) =>
    partOf(await store.append(one, signal), one.after)
  return {
    ...store,
    acceptsPositions: true,
    append,
    appendMany: (all, signal) => Promise.all(all.map((one) => append(one, signal))),
    async compactMany(all: readonly Compaction[], signal) {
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

function partOf({ snapshot, entries }: LockLog, after: LogPosition | undefined): LockLog {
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

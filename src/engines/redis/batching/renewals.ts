import type {
  EntryStatus,
  QueueEntry,
  StatusListener,
  Unknown,
} from '../../../core/contract/engine.ts'
import { EngineError } from '../../../core/contract/errors.ts'

type Statuses = readonly (EntryStatus | Unknown)[]

/** Limited because a running script blocks the server. */
const MAX_BATCH_SIZE = 500

/**
 * Renews each group in separate, concurrent requests. A slow or failed request does not affect the
 * others, whose results are reported to `onStatus` as they arrive.
 */
export async function renewInBatches<G>(
  entries: readonly QueueEntry[],
  groupOf: (entry: QueueEntry) => G,
  renew: (entries: readonly QueueEntry[], group: G) => Promise<Statuses>,
  onStatus?: StatusListener,
): Promise<Statuses> {
  const batches = splitIntoBatches(entries, groupOf)
  const [first, ...others] = batches
  if (first !== undefined && others.length === 0) return await renew(first.entries, first.group)
  const statuses: (EntryStatus | Unknown)[] = []
  await Promise.all(
    batches.map(async ({ group, entries: members, indexes }) => {
      const results = await renew(members, group).catch((error: unknown) =>
        toUnknown(members, error),
      )
      for (const [position, index] of indexes.entries()) {
        const status = results[position] ?? { state: 'absent' }
        statuses[index] = status
        onStatus?.(index, status)
      }
    }),
  )
  return statuses
}

function toUnknown(entries: readonly QueueEntry[], error: unknown): Statuses {
  if (!(error instanceof EngineError)) throw error
  return entries.map(() => ({ state: 'unknown', error }))
}

interface Batch<G> {
  readonly group: G
  readonly entries: QueueEntry[]
  /** Positions of the entries in the original list. */
  readonly indexes: number[]
}

function splitIntoBatches<G>(
  entries: readonly QueueEntry[],
  groupOf: (entry: QueueEntry) => G,
): Batch<G>[] {
  const batches: Batch<G>[] = []
  const open = new Map<G, Batch<G>>()
  for (const [index, entry] of entries.entries()) {
    const group = groupOf(entry)
    let batch = open.get(group)
    if (batch === undefined || batch.entries.length === MAX_BATCH_SIZE) {
      batch = { group, entries: [], indexes: [] }
      open.set(group, batch)
      batches.push(batch)
    }
    batch.entries.push(entry)
    batch.indexes.push(index)
  }
  return batches
}

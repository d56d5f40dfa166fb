import type {
  EntryStatus,
  QueueEntry,
  StatusListener,
  Unknown,
} from '../../../core/contract/engine.ts'
import { EngineError } from '../../../core/contract/errors.ts'

export type Statuses = readonly (EntryStatus | Unknown)[]

interface Batch<G> {
  readonly group: G
  /** Positions in the list of entries. */
  readonly indexes: number[]
}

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
  const batches: Batch<G>[] = []
  const open = new Map<G, Batch<G>>()
  for (const [index, entry] of entries.entries()) {
    const group = groupOf(entry)
    const batch = open.get(group) ?? { group, indexes: [] }
    if (batch.indexes.push(index) === 1) batches.push(batch)
    if (batch.indexes.length < MAX_BATCH_SIZE) open.set(group, batch)
    else open.delete(group)
  }
  if (batches.length === 1 && batches[0]) return await renew([...entries], batches[0].group)
  const statuses: (EntryStatus | Unknown)[] = []
  await Promise.all(
    batches.map(async ({ group, indexes }) => {
      const members = indexes.map((index) => entries[index] as QueueEntry)
      const results = await renew(members, group).catch((error: unknown): Statuses => {
        if (!(error instanceof EngineError)) throw error
        return members.map(() => ({ state: 'unknown', error }))
      })
      for (const [position, index] of indexes.entries()) {
        const status = results[position] ?? { state: 'absent' }
        statuses[index] = status
        onStatus?.(index, status)
      }
    }),
  )
  return statuses
}

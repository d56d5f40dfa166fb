import type {
  EntryStatus,
  QueueEntry,
  StatusListener,
  Unknown,
} from '../../../core/contract/engine.ts'
import { EngineError } from '../../../core/contract/errors.ts'

type Standings = readonly (EntryStatus | Unknown)[]

/** Most places in one request: a script keeps the server from all others while it runs. */
const MOST = 500

/**
 * Renews the places of each group by requests of their own. One that is not answered leaves the
 * places of the others alone, which are told by `tell` before it is over.
 */
export async function renewInGroups<G>(
  places: readonly QueueEntry[],
  groupOf: (place: QueueEntry) => G,
  renew: (places: readonly QueueEntry[], group: G) => Promise<Standings>,
  tell?: StatusListener,
): Promise<Standings> {
  const requests = requestsFor(places, groupOf)
  const [only, ...more] = requests
  if (only !== undefined && more.length === 0) return await renew(only.places, only.group)
  const standings: (EntryStatus | Unknown)[] = []
  await Promise.all(
    requests.map(async ({ group, places: some, indexes }) => {
      const answers = await renew(some, group).catch((error: unknown) => {
        if (!(error instanceof EngineError)) throw error
        return some.map(() => ({ state: 'unknown', error }) as const)
      })
      for (const [at, index] of indexes.entries()) {
        const answer = answers[at] ?? { state: 'absent' }
        standings[index] = answer
        tell?.(index, answer)
      }
    }),
  )
  return standings
}

interface GroupRequest<G> {
  readonly group: G
  readonly places: QueueEntry[]
  /** Where they stand among all. */
  readonly indexes: number[]
}

/** The same places in the same order, by group and in handy numbers. */
function requestsFor<G>(
  places: readonly QueueEntry[],
  groupOf: (place: QueueEntry) => G,
): GroupRequest<G>[] {
  const requests: GroupRequest<G>[] = []
  const open = new Map<G, GroupRequest<G>>()
  for (const [index, place] of places.entries()) {
    const group = groupOf(place)
    let request = open.get(group)
    if (request === undefined || request.places.length === MOST) {
      request = { group, places: [], indexes: [] }
      open.set(group, request)
      requests.push(request)
    }
    request.places.push(place)
    request.indexes.push(index)
  }
  return requests
}

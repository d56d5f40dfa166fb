import type { NameQuery } from './store.ts'

export interface ScannedName {
  readonly name: string
  readonly isListed: boolean
}

/** The two ways to find a page of names. Each examines a bounded number of rows. */
export interface NameScans {
  /**
   * Sorts the listing's index, which has the listed names of every prefix in order of time.
   * Resolves to `undefined` if it has more than `maxListed`.
   */
  byTime(query: NameQuery, maxListed: number): Promise<readonly string[] | undefined>
  /** Reads the next `limit` names with the prefix from the primary key, even unlisted ones. */
  byName(query: NameQuery): Promise<readonly ScannedName[]>
}

/** Scanning this many index entries costs about as much as another query. */
const CHEAP_ENTRIES = 1500

/** An index entry is cheaper than a row, which is also sent to the client. */
const ENTRIES_PER_ROW = 2

/** Keeps the attempts few, and their total cost close to that of the last one. */
const GROWTH = 4

/**
 * Serves `LogStore.names` for a small multiple of the cost of the cheaper scan. Query planners
 * cannot tell which that is, so the scans alternate with growing bounds until one finishes.
 */
export async function findNames(query: NameQuery, scans: NameScans): Promise<readonly string[]> {
  let found: readonly string[] = []
  let { after } = query
  for (let rows = query.limit; ; rows *= GROWTH) {
    const rest = { ...query, after, limit: query.limit - found.length }
    const sorted = await scans.byTime(rest, CHEAP_ENTRIES + ENTRIES_PER_ROW * rows)
    if (sorted) return found.concat(sorted)
    const scanned = await scans.byName({ ...rest, limit: rows })
    found = found.concat(scanned.filter(({ isListed }) => isListed).map(({ name }) => name))
    const last = scanned[rows - 1]
    if (!last || found.length >= query.limit) return found.slice(0, query.limit)
    after = last.name
  }
}

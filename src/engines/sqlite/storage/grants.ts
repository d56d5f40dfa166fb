import { encode } from './schema.ts'
import type { Surroundings } from './transaction.ts'

/** A lease of this process, as the file says. */
export interface Granted {
  readonly identity: string
  readonly fence: number
  readonly leftUs: number
}

/** What this process holds of one lock. */
export interface Grants {
  /** `Clock.now()` from before the file was asked. */
  readonly sentAt: number
  readonly grants: readonly Granted[]
  /** Whether a place, or what stays taken after one, is over and nobody has looked since. */
  readonly isOver: boolean
}

type HeardRow = readonly [number, number, number, number, string, number, number, number]

/** Reads what this process holds of a lock, outside of a transaction. Throws as SQLite does. */
export function readGrants(around: Surroundings, name: string, sentAt: number): Grants {
  const { sql, process, meta } = around
  const encoded = encode(name)
  const id = around.lockIds.get(name)
  const row =
    (id === undefined ? undefined : sql.heardById.get(id, encoded)) ?? sql.heard.get(encoded)
  if (row === undefined) return { sentAt, grants: [], isOver: false }
  const [lock, capacity, fence, era, identity, owner, endsUs, quietUs] = row as HeardRow
  const leftUs = (us: number): number => meta.leftUs(us, era)
  const isOver = leftUs(quietUs) <= 0
  if (capacity === 1) {
    const isOwn = identity !== '' && owner === process
    return { sentAt, grants: isOwn ? [{ identity, fence, leftUs: leftUs(endsUs) }] : [], isOver }
  }
  const holders = sql.holders.all(lock)
  const grants = holders
    .filter((each) => each['process'] === process)
    .map((each) => ({
      identity: each['identity'] as string,
      fence: each['fence'] as number,
      leftUs: leftUs(each['ends_us'] as number),
    }))
  return { sentAt, grants, isOver }
}

/** The first who waits for a lock, where that is a place of this process. Throws as SQLite does. */
export function readFront({ sql, process }: Surroundings, name: string): string | undefined {
  const row = sql.frontOf.get(encode(name))
  return row?.['process'] === process ? (row['identity'] as string) : undefined
}

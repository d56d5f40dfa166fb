import { hasTypes } from '../util/fields.ts'
import type { Engine, HolderState, QueueEntry, Shape } from './engine.ts'
import { NAMESPACE_MARKER } from './namespace.ts'
import { type OwnerInfo, parseOwnerInfo } from './owner-info.ts'

/** Part of the storage format. Listings omit it, and no application can use it. */
export const NOTICE_LOCK: string = `${NAMESPACE_MARKER}/waits`

/** Without semaphores, each notice needs a mutex of its own. */
const MUTEX_COUNT = 16

/** Bounds each list of a notice. The oldest calls are kept. */
export const MAX_ITEMS = 100

/** What only a process knows about its stalled calls. It is stored as the owner info of a lease. */
export interface Notice extends Pick<OwnerInfo, 'host' | 'pid'> {
  /** Identifies the Holdfast, whose notices overlap while one replaces the other. */
  readonly source: string
  /** The calls that wait without a queue entry. */
  readonly local: readonly LocalWait[]
  /** Calls whose task may hold leases from `acquire`. `about` lists those as `holds`. */
  readonly suspects: readonly Suspect[]
}

export interface LocalWait {
  readonly lock: string
  count: number
  waitedMs: number
}

export interface Suspect extends Pick<QueueEntry, 'identity' | 'permits' | 'about'> {
  readonly lock: string
}

/** The storage format. */
interface StoredNotice extends Omit<Notice, 'local' | 'suspects'> {
  readonly local: [lock: string, count: number, waitedMs: number][]
  readonly suspects: [lock: string, identity: string, permits: number, about: string][]
}

/** The locks whose holders carry the notices. */
export function noticeLocks({ guarantees }: Engine): { names: string[]; shape: Shape } {
  if (guarantees.kinds.includes('semaphore')) {
    return { names: [NOTICE_LOCK], shape: { kind: 'semaphore', capacity: 100_000 } }
  }
  const names = Array.from({ length: MUTEX_COUNT }, (_, index) => `${NOTICE_LOCK}/${index}`)
  return { names, shape: { kind: 'mutex', capacity: 1 } }
}

export function serializeNotice({ local, suspects, ...process }: Notice): string {
  return JSON.stringify({
    ...process,
    local: local.map(({ lock, count, waitedMs }) => [lock, count, waitedMs]),
    suspects: suspects.map(({ lock, identity, permits, about }) => [
      lock,
      identity,
      permits,
      about,
    ]),
  } satisfies StoredNotice)
}

/** Brings the waiting times up to date. Text in any other format yields nothing. */
export function parseNotice({ about, heldMs }: HolderState): Notice[] {
  try {
    const { source, local, suspects } = JSON.parse(about) as StoredNotice
    return [
      {
        ...parseOwnerInfo(about),
        source,
        local: local
          .filter((wait) => hasTypes(wait, ['string', 'number', 'number']))
          .map(([lock, count, waitedMs]) => ({ lock, count, waitedMs: waitedMs + heldMs })),
        suspects: suspects
          .filter((suspect) => hasTypes(suspect, ['string', 'string', 'number', 'string']))
          .map(([lock, identity, permits, about]) => ({ lock, identity, permits, about })),
      },
    ]
  } catch {
    return []
  }
}

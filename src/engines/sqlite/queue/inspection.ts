import type {
  HolderState,
  LockState,
  Occupant,
  QueueEntry,
  Shape,
} from '../../../core/contract/engine.ts'
import { splitCapacity, withCapacity } from '../../../core/contract/owner-info.ts'
import { decode, encode } from '../storage/schema.ts'
import type { Transaction } from '../storage/transaction.ts'
import type { Holder } from './holders.ts'
import type { LockRow } from './lock-row.ts'

/** Who holds permits, or nobody while they stay taken. */
type Taker = Pick<Holder, 'identity' | 'about' | 'permits' | 'fence' | 'endsUs' | 'grantedUs'>

/** What a lock with places looks like. */
export function inspect(tx: Transaction, lock: LockRow): LockState {
  return {
    name: lock.name,
    ...shapeOf(tx, lock),
    holders: [...lock.holders.all(), ...rests(tx, lock)].map((taker) => stateOf(tx, taker)),
    waiters: tx.sql.line.all(lock.id).map((row) => ({
      identity: row['identity'] as string,
      permits: row['permits'] as number,
      about: readAbout(row['about'] as string),
    })),
    waiting: lock.waiting,
  }
}

/** The lock as those see it who hold it, or else the first waiter: the largest capacity counts. */
export function shapeOf(tx: Transaction, lock: LockRow): Shape {
  const takers = [...lock.holders.all(), ...rests(tx, lock)]
  const [front] = takers.length > 0 ? [] : tx.sql.line.all(lock.id)
  const abouts = front === undefined ? takers.map(({ about }) => about) : [front['about'] as string]
  const capacity = abouts.reduce(
    (most, about) => Math.max(most, splitCapacity(about).capacity ?? lock.capacity),
    0,
  )
  return { kind: lock.kind, capacity }
}

/** The text about a place as the file keeps it. */
export function storedAbout({ shape, about }: QueueEntry): string {
  return encode(shape.kind === 'semaphore' ? withCapacity(about, shape.capacity) : about)
}

function readAbout(stored: string): string {
  return splitCapacity(decode(stored)).about
}

/** Who has been in the way for longest. */
export function occupantOf(tx: Transaction, lock: LockRow): { occupant?: Occupant } {
  const taker: Taker | undefined = lock.holders.first() ?? rests(tx, lock)[0]
  if (taker === undefined) return {}
  const { identity, about } = taker
  return { occupant: { identity, ours: true, about: readAbout(about) } }
}

function stateOf(tx: Transaction, taker: Taker): HolderState {
  return {
    identity: taker.identity,
    ours: true,
    about: readAbout(taker.about),
    permits: taker.permits,
    fence: taker.fence,
    ttlMs: (taker.endsUs - tx.nowUs) / 1000,
    heldMs: (tx.nowUs - taker.grantedUs) / 1000,
  }
}

/** Permits that nobody holds and that stay taken. */
function rests(tx: Transaction, lock: LockRow): Taker[] {
  return tx.sql.rests.all(lock.id).map((row) => ({
    identity: '',
    about: row['about'] as string,
    permits: row['permits'] as number,
    fence: row['fence'] as number,
    endsUs: row['ends_us'] as number,
    grantedUs: row['granted_us'] as number,
  }))
}

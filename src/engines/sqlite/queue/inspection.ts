import type {
  HolderState,
  InspectOptions,
  LockState,
  Occupant,
  QueueEntry,
  Shape,
} from '../../../core/contract/engine.ts'
import { splitCapacity, withCapacity } from '../../shared/stored-capacity.ts'
import { waiterDetails } from '../../shared/waiter-details.ts'
import { decode, encode } from '../storage/schema.ts'
import type { Transaction } from '../storage/transaction.ts'
import type { Holder } from './holders.ts'
import type { LockRow } from './lock-row.ts'

/** A holder, or a cooldown (with an empty identity). */
type Occupancy = Pick<
  Holder,
  'identity' | 'about' | 'permits' | 'fence' | 'expiresUs' | 'grantedUs'
>

const DEFAULT_MAX_WAITERS = 100

export function inspect(tx: Transaction, lock: LockRow, options?: InspectOptions): LockState {
  const shape = shapeOf(tx, lock)
  return {
    name: lock.name,
    ...shape,
    holders: [...lock.holders.all(), ...readCooldowns(tx, lock)].map((occupancy) =>
      toHolderState(tx, occupancy),
    ),
    waiters: tx.sql.waiters.all(lock.id, options?.maxWaiters ?? DEFAULT_MAX_WAITERS).map((row) => ({
      identity: row['identity'] as string,
      permits: row['permits'] as number,
      about: decodeOwnerInfo(row['about'] as string),
      ...(options &&
        waiterDetails(
          row['ticket'] as number,
          tx.wallMicros,
          splitCapacity(row['about'] as string).capacity,
          shape.capacity,
        )),
    })),
    waiting: lock.waiting,
  }
}

/** Reports the largest capacity among the holders and cooldowns, or else the first waiter's. */
export function shapeOf(tx: Transaction, lock: LockRow): Shape {
  const occupancies = [...lock.holders.all(), ...readCooldowns(tx, lock)]
  const [firstWaiter] = occupancies.length > 0 ? [] : tx.sql.waiters.all(lock.id, 1)
  const ownerInfos =
    firstWaiter === undefined
      ? occupancies.map(({ about }) => about)
      : [firstWaiter['about'] as string]
  const capacity = ownerInfos.reduce(
    (max, about) => Math.max(max, splitCapacity(about).capacity ?? lock.capacity),
    0,
  )
  return { kind: lock.kind, capacity }
}

/** The value of an `about` column. For a semaphore it includes the entry's capacity. */
export function encodeOwnerInfo({ shape, about }: QueueEntry): string {
  return encode(shape.kind === 'semaphore' ? withCapacity(about, shape.capacity) : about)
}

function decodeOwnerInfo(stored: string): string {
  return splitCapacity(decode(stored)).about
}

/** The oldest holder, or else the oldest cooldown. */
export function occupantOf(tx: Transaction, lock: LockRow): { occupant?: Occupant } {
  const occupancy: Occupancy | undefined = lock.holders.first() ?? readCooldowns(tx, lock)[0]
  if (occupancy === undefined) return {}
  const { identity, about } = occupancy
  return { occupant: { identity, ours: true, about: decodeOwnerInfo(about) } }
}

function toHolderState(tx: Transaction, occupancy: Occupancy): HolderState {
  return {
    identity: occupancy.identity,
    ours: true,
    about: decodeOwnerInfo(occupancy.about),
    permits: occupancy.permits,
    fence: occupancy.fence,
    ttlMs: (occupancy.expiresUs - tx.nowUs) / 1000,
    heldMs: (tx.nowUs - occupancy.grantedUs) / 1000,
  }
}

function readCooldowns(tx: Transaction, lock: LockRow): Occupancy[] {
  return tx.sql.cooldowns.all(lock.id).map((row) => ({
    identity: '',
    about: row['about'] as string,
    permits: row['permits'] as number,
    fence: row['fence'] as number,
    expiresUs: row['ends_us'] as number,
    grantedUs: row['granted_us'] as number,
  }))
}

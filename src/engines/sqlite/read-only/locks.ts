import type { InspectOptions, Kind, LockState } from '../../../core/contract/engine.ts'
import { splitCapacity } from '../../shared/stored-capacity.ts'
import { isIdle, type StoredLease, toLockState } from '../../shared/stored-lock.ts'
import type { Row, SqliteConnection } from '../driver/binding.ts'
import type { MachineClock } from '../platform/machine-clock.ts'
import { currentProcess, hasExited } from '../platform/process-identity.ts'
import { compareBoot, missedUs } from '../storage/boot.ts'
import { toPeer } from '../storage/peers.ts'
import { decode, EARLIER_BOOT, encode, NO_PROCESS } from '../storage/schema.ts'
import { STATEMENTS } from '../storage/statements.ts'

/** A cooldown is read as a lease that has ended and has a minimum hold. */
const LEASES = `SELECT * FROM (
    SELECT holder AS identity, about, 1 AS permits, fence, process, granted_us, ends_us,
      min_hold_us, lock_delay_us FROM lock WHERE id = ? AND holder <> ''
    UNION ALL SELECT identity, about, permits, fence, process, granted_us, ends_us,
      min_hold_us, lock_delay_us FROM holder WHERE lock = ?
    UNION ALL SELECT '', about, permits, fence, 0, granted_us, granted_us, ends_us - granted_us, 0
      FROM rest WHERE lock = ? AND NOT (identity = ? AND fence + ends_us - granted_us <= ?)
  ) lease LEFT JOIN process ON process.id = lease.process ORDER BY fence`

const LIVE_WAITERS = 'FROM waiter WHERE lock = ? AND ends_us > ?'

type LeaseRow = Row &
  Record<
    'permits' | 'fence' | 'process' | 'granted_us' | 'ends_us' | 'min_hold_us' | 'lock_delay_us',
    number
  >

/** Returns a function that inspects a lock as `Queue.refresh` would leave it, without granting. */
export function lockInspector(
  connection: SqliteConnection,
  machine: MachineClock,
  wallUs: number,
): (name: string, options?: InspectOptions) => LockState | null {
  const boot = compareBoot(connection, machine)
  const hasRebooted = boot === 'new'
  const suspendedUs = connection.prepare(STATEMENTS.meta).get()?.['suspended_us'] as number
  const nowUs = machine.monotonicUs() + machine.suspendedUs(suspendedUs)
  const waitersAfterUs = hasRebooted ? Number.MAX_SAFE_INTEGER : nowUs
  const self = currentProcess()
  const findLock = connection.prepare('SELECT id, kind, capacity, used_ms FROM lock WHERE name = ?')
  const findLeases = connection.prepare(LEASES)
  const countWaiters = connection.prepare(`SELECT count(*) AS n ${LIVE_WAITERS}`)
  const findWaiters = connection.prepare(`SELECT * ${LIVE_WAITERS} ORDER BY ticket, joined LIMIT ?`)

  const timesOf = (
    row: LeaseRow,
    usedMs: number,
  ): Record<`${'granted' | 'ends' | 'free'}Us`, number> => {
    // As in `resetAfterBoot`, minimum holds and owned locks continue by the wall clock.
    const sinceGrantUs = Math.max(0, wallUs - Math.min(row.fence, usedMs * 1000))
    const grantedUs = hasRebooted ? nowUs - sinceGrantUs : row.granted_us
    const isUnsure = boot === 'unknown' || boot === 'mixed'
    const shiftUs = isUnsure ? missedUs({ ...row, used_ms: usedMs }, machine, nowUs, wallUs) : 0
    const heldUntilUs = grantedUs + row.min_hold_us - shiftUs
    const isOwned = row.process === NO_PROCESS
    if (row['identity'] === '' || (hasRebooted && !isOwned)) {
      return { grantedUs, endsUs: 0, freeUs: heldUntilUs }
    }
    const isDead = !isOwned && (row['pid'] === null || hasExited(toPeer(row), self))
    const expiresUs = grantedUs + row.ends_us - row.granted_us
    const endsUs = isDead ? Math.min(expiresUs, nowUs) : expiresUs
    return { grantedUs, endsUs, freeUs: Math.max(endsUs + row.lock_delay_us, heldUntilUs) }
  }

  return (name, options) => {
    const lock = findLock.get(encode(name))
    if (lock === undefined) return null
    const id = lock['id'] as number
    const entryOf = (row: Row) => {
      const { about, capacity = lock['capacity'] as number } = splitCapacity(
        decode(row['about'] as string),
      )
      return {
        identity: row['identity'] as string,
        permits: row['permits'] as number,
        about,
        capacity,
      }
    }
    const leases = (findLeases.all(id, id, id, EARLIER_BOOT, wallUs) as LeaseRow[]).map(
      (row): StoredLease => ({
        ...entryOf(row),
        ...timesOf(row, lock['used_ms'] as number),
        fence: row.fence,
      }),
    )
    const waiters = findWaiters
      .all(id, waitersAfterUs, options?.maxWaiters ?? 100)
      .map((row) => ({ ...entryOf(row), ticket: row['ticket'] as number }))
    const waiting = countWaiters.get(id, waitersAfterUs)?.['n'] as number
    const kind = lock['kind'] as Kind
    const state = toLockState({ name, kind, nowUs, wallUs, leases, waiters, waiting }, options)
    return isIdle(state) ? null : state
  }
}

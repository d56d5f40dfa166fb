import { ALL } from '../../core/contract/engine.ts'
import type { OwnerInfo } from '../../core/contract/owner-info.ts'
import type { LockReport } from '../../core/contract/report.ts'
import type { Holdfast } from '../../core/holdfast.ts'
import { fromLockName } from './names.ts'
import type { LockInfo, LockManagerSnapshot } from './types.ts'

/** The number of locks inspected concurrently. */
const BATCH_SIZE = 50

/** The holders, in grant order, and the waiters of all locks with this prefix. */
export async function snapshot(holdfast: Holdfast, prefix: string): Promise<LockManagerSnapshot> {
  const names: string[] = []
  for await (const name of holdfast.names({ prefix })) names.push(name)
  const reports: LockReport[] = []
  for (let from = 0; from < names.length; from += BATCH_SIZE) {
    const batch = names.slice(from, from + BATCH_SIZE)
    const found = await Promise.all(batch.map((name) => holdfast.inspect(name)))
    reports.push(...found.filter((report) => report !== null))
  }
  const locks = reports.filter(({ kind }) => kind === 'read-write')
  const held = locks.flatMap((report) =>
    report.holders
      // An empty identity marks a cooldown, not a holder.
      .filter(({ identity }) => identity !== '')
      .map((holder) => ({ ...holder, name: report.name })),
  )
  // Fencing tokens are based on a clock, so they also order grants of different locks.
  held.sort((a, b) => a.fence - b.fence)
  const pending = locks.flatMap(({ name, waiters }) =>
    waiters.map((waiter) => ({ ...waiter, name })),
  )
  const info = (entry: ReportedEntry): LockInfo => ({
    name: fromLockName(prefix, entry.name),
    mode: entry.permits === ALL ? 'exclusive' : 'shared',
    clientId: entry.about.label ?? entry.identity,
  })
  return { held: held.map(info), pending: pending.map(info) }
}

interface ReportedEntry {
  readonly name: string
  readonly identity: string
  readonly permits: number
  readonly about: OwnerInfo
}

import type { Row, SqliteConnection } from '../driver/binding.ts'
import type { MachineClock } from '../platform/machine-clock.ts'
import { repairOverflow } from './overflow.ts'
import { EARLIER_BOOT, NEVER_US, NO_PROCESS } from './schema.ts'
import { STATEMENTS } from './statements.ts'

/** Whether the machine has rebooted since the file was last used. */
export function isNewBoot(connection: SqliteConnection, machine: MachineClock): boolean {
  const { boot } = machine.sources
  const meta = connection.prepare(STATEMENTS.meta).get() as Row
  if (meta['boot'] !== boot) return true
  // Without a boot ID, only a clock that went back reveals a reboot. A new file has no time yet.
  const seenUs = meta['seen_us'] as number
  return boot === '' && (seenUs === 0 || machine.monotonicUs() < seenUs)
}

/** Removes the previous boot's entries. Fencing tokens, minimum holds and owned locks are kept. */
export function resetAfterBoot(
  connection: SqliteConnection,
  machine: MachineClock,
  wallMicros: number,
): void {
  const nowUs = machine.monotonicUs()
  const suspendedUs = machine.initialSuspendedUs()
  repairOverflow(connection)
  const cooldowns = connection
    .prepare(
      'SELECT kept.*, used_ms FROM (' +
        'SELECT lock, permits, fence, about, ends_us - granted_us AS length FROM rest ' +
        'UNION ALL SELECT lock, permits, fence, about, min_hold_us FROM holder ' +
        "UNION ALL SELECT id, 1, fence, about, min_hold_us FROM lock WHERE holder <> ''" +
        ') AS kept JOIN lock ON lock.id = kept.lock',
    )
    .all()
  connection.exec(
    'DELETE FROM holder; DELETE FROM waiter; DELETE FROM rest; ' +
      `DELETE FROM process WHERE id <> ${NO_PROCESS}; ` +
      `UPDATE lock SET taken = 0, waiting = 0, quiet_us = ${NEVER_US}, holder = '' ` +
      `WHERE holder = '' OR process <> ${NO_PROCESS}`,
  )
  // The remaining holders are owned locks. Like cooldowns, they continue by the wall clock.
  const grantedUs = 'CAST(? - max(0, ? - min(fence, used_ms * 1000)) AS INTEGER)'
  connection
    .prepare(
      `UPDATE lock SET granted_us = ${grantedUs}, ends_us = ends_us - granted_us + ${grantedUs}, ` +
        "waiting = 0, quiet_us = 0 WHERE holder <> ''",
    )
    .run(nowUs + suspendedUs, wallMicros, nowUs + suspendedUs, wallMicros)
  for (const { lock, permits, fence, about, length, used_ms: usedMs } of cooldowns) {
    // The fencing token is the wall-clock time of the grant, unless the clock was once set ahead.
    // In that case the time of last use is the better estimate.
    const beganUs = Math.min(fence as number, (usedMs as number) * 1000)
    // The wall clock may be behind after boot; `Queue.#expirePreBootCooldowns` corrects for that.
    const elapsedUs = Math.max(0, wallMicros - beganUs)
    const leftUs = (length as number) - elapsedUs
    if (leftUs <= 0) continue
    const expiresUs = nowUs + suspendedUs + leftUs
    connection
      .prepare(STATEMENTS.addCooldown)
      .run(
        lock ?? 0,
        permits ?? 0,
        expiresUs,
        fence ?? 0,
        expiresUs - (length as number),
        about ?? '',
        EARLIER_BOOT,
      )
    connection
      .prepare('UPDATE lock SET taken = taken + ?, quiet_us = min(quiet_us, ?) WHERE id = ?')
      .run(permits ?? 0, expiresUs, lock ?? 0)
  }
  connection.prepare(STATEMENTS.recordBoot).run(machine.sources.boot, suspendedUs, nowUs)
  connection.exec(STATEMENTS.propagateEra)
}

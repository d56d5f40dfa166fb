/**
 * Sends the due rows of a PostgreSQL table, every minute, from one of your processes:
 *
 *   scheduleReminders(holdfast, pool, (row, signal) => sendEmail(row.id, { signal }))
 *
 * See docs/guides/special-dates.md for the table and the limits.
 */
import { once } from 'node:events'
import type { Holdfast } from 'holdfast'
import { nextTicks, schedule } from 'holdfast/schedule'
import type { Pool } from 'pg'

/** Resolves only if the row was sent. If the signal stops it, it must reject. */
type Send = (row: { id: string; due_at: Date }, signal: AbortSignal) => Promise<void>

const DUE = 'SELECT id FROM reminders WHERE due_at <= now() ORDER BY due_at'
// As text, the date keeps its microseconds.
const REREAD =
  'SELECT *, due_at::text AS due, now() FROM reminders WHERE id = $1 AND due_at <= now()'
// The condition keeps a new date that a user has saved during the send.
const ADVANCE = 'UPDATE reminders SET due_at = $2 WHERE id = $1 AND due_at = $3'

export function scheduleReminders(holdfast: Holdfast, pool: Pool, send: Send) {
  const options = { everyMs: 60_000, maxHoldMs: 600_000 }
  let failedAt = new Map<string, number>()
  return schedule(holdfast, 'reminders', options, async ({ lease, signal }) => {
    const { rows } = await pool.query(DUE)
    // Rows that have failed go last, so that dead destinations cannot use up every run.
    failedAt = new Map(rows.map(({ id }) => [id, failedAt.get(id) ?? 0]))
    const queue = [...failedAt].sort(([, a], [, b]) => a - b).values()
    const deadline = Date.now() + 45_000 // the next run continues a backlog
    const errors: Error[] = []

    async function sendFromQueue() {
      for (const [id] of queue) {
        if (signal.aborted || Date.now() > deadline) return
        try {
          const [row] = (await pool.query(REREAD, [id])).rows
          if (!row) continue // cancelled or postponed
          const [next = null] = nextTicks(row, 1, row.now) // none if the row has no cron
          lease.assertHeld() // after a slow read, another run may have sent the row
          const timeout = AbortSignal.timeout(10_000)
          // Unlike a promise, a query builder would run again each time it is awaited.
          const sending = Promise.resolve(send(row, AbortSignal.any([signal, timeout])))
          // send may ignore its signal. Record a late success too, or every run would repeat it.
          const recorded = sending.then(() => pool.query(ADVANCE, [id, next, row.due]))
          await Promise.race([sending, recorded, once(timeout, 'abort')])
          timeout.throwIfAborted()
          await recorded
        } catch (cause) {
          failedAt.set(id, Date.now())
          errors.push(new Error(`Reminder ${id} failed`, { cause }))
        }
      }
    }

    await Promise.all(Array.from({ length: 10 }, sendFromQueue))
    const [first] = errors
    if (first) throw new AggregateError(errors, `${first.message} (${errors.length} in total)`)
  })
}

/**
 * Schedules the rows in a JSON file, one run at a time, and prints each attempt. The first attempt
 * of the row `failing` occupies the slot until SIGTERM, and then fails.
 */
import { once } from 'node:events'
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { type ScheduleRow, scheduleEach } from 'holdfast/schedule'

const [url = '', namespace = '', table = ''] = process.argv.slice(2)
const holdfast = await connect(url, { namespace, ttlMs: 60_000, requestTimeoutMs: 30_000 })
const stopped = once(process, 'SIGTERM')

let lists = 0
function list(): ScheduleRow[] {
  const rows = JSON.parse(readFileSync(table, 'utf8'))
  if (++lists === 1) console.log('started')
  return rows
}

const onError = (error: unknown) => console.log(`failed ${(error as Error).message}`)
const options = { list, refreshMs: 500, concurrency: 1, retries: 1, retryDelayMs: 1000, onError }
scheduleEach(holdfast, 'report', options, async ({ row, tick, attempt, manual }) => {
  console.log(`ran ${row.id} ${manual ? 'requested' : tick.getTime()}/${attempt}`)
  if (row.id !== 'failing' || attempt > 1) return await sleep(100)
  await stopped
  throw new Error('on purpose')
})
await stopped
await holdfast.close({ finishMs: 30_000 })

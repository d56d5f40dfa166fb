/** Schedules the rows in a JSON file, and prints each attempt. Only requested runs succeed. */
import { existsSync, readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { connect } from 'holdfast'
import { type ScheduleRow, scheduleEach } from 'holdfast/schedule'

const [url = '', table = ''] = process.argv.slice(2)
const holdfast = await connect(url, { ttlMs: 60_000, requestTimeoutMs: 30_000 })

/** It waits for the file, so a test can choose a tick that follows the start. */
async function list(): Promise<ScheduleRow[]> {
  while (!existsSync(table)) await sleep(20)
  return JSON.parse(readFileSync(table, 'utf8'))
}

const onError = (error: unknown) => console.log(`failed ${(error as Error).message}`)
scheduleEach(holdfast, 'report', { list, refreshMs: 500, onError }, ({ row, attempt, manual }) => {
  console.log(`ran ${row.id}/${attempt}`)
  if (!manual) throw new Error('on schedule')
})
process.once('SIGTERM', () => void holdfast.close({ finishMs: 30_000 }))
console.log('started')

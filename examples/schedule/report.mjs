/**
 * A job that runs once per tick on one of many machines. Start it on each of them, or a few times
 * on one: `node examples/schedule/report.mjs redis://localhost:6379 "0-59/5 * * * * *" 1000`, where
 * the report takes 1000 ms.
 */
import { setTimeout as work } from 'node:timers/promises'
import { connect } from 'holdfast'
import { schedule } from 'holdfast/schedule'

const [url = 'redis://localhost:6379', cron = '*/5 * * * * *', reportMs = '100'] =
  process.argv.slice(2)

const holdfast = await connect(url)
const options = { cron, retries: 5, retryDelayMs: 5000, maxHoldMs: 600_000, onError: console.error }

schedule(holdfast, 'schedule:report', options, async ({ tick, signal }) => {
  console.log(`${tick.toISOString()} started`)
  await work(Number(reportMs), undefined, { signal })
  console.log(`${tick.toISOString()} finished`)
})

// Closing stops the schedule. A report in progress may finish first.
const stop = () => holdfast.close({ finishMs: 25_000 })
process.on('SIGTERM', stop).on('SIGINT', stop)
console.log('scheduled')

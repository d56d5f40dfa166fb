/**
 * A job that runs once per tick on one of many machines. Start it on each of them, or a few times
 * on one: `node examples/schedule/report.mjs redis://localhost:6379 "0-59/5 * * * * *" 1000`, where
 * the report takes 1000 ms.
 */
import { setTimeout as work } from 'node:timers/promises'
import { createHoldfast, shutDownOnSignal } from 'holdfast'
import { schedule } from 'holdfast/schedule'

const [url = 'redis://localhost:6379', cron = '*/5 * * * * *', reportMs = '100'] =
  process.argv.slice(2)

const holdfast = createHoldfast({ url })
const options = {
  cron,
  retries: 5,
  retryDelayMs: 5000,
  maxHoldMs: 4 * 3_600_000,
  onError: console.error,
}

schedule(holdfast, 'schedule:report', options, async ({ tick, signal }) => {
  console.log(`${tick.toISOString()} started`)
  await work(Number(reportMs), undefined, { signal })
  console.log(`${tick.toISOString()} finished`)
})

// A report gets 25 s to finish. The exit then stops it, even if it ignores its signal.
shutDownOnSignal(holdfast)
console.log('scheduled')

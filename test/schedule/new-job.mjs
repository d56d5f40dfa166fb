/** A replica of a yearly job with `immediately`, which it schedules on SIGUSR2. It prints each run. */
import { once } from 'node:events'
import { createRequire } from 'node:module'

const [url, hangs] = process.argv.slice(2)

const load = createRequire(import.meta.url)
const { connect } = load('holdfast')
const { schedule } = load('holdfast/schedule')

const holdfast = await connect(url, { requestTimeoutMs: 30_000 })
const keepAlive = setInterval(() => {}, 60_000)
process.once('SIGTERM', () => void holdfast.close({ finishMs: 30_000 }))
const signalled = once(process, 'SIGUSR2')
console.log('connected')
await signalled

const options = { cron: '0 3 29 6 *', timezone: 'UTC', immediately: true, retries: 1 }
schedule(holdfast, 'job', options, async ({ attempt }) => {
  console.log(`ran ${attempt}`)
  if (hangs) await new Promise(() => {})
})
clearInterval(keepAlive)

/** A replica with default options. It prints each run, and drains on SIGTERM. */
import { createRequire } from 'node:module'

const [url, everyMs, hangs] = process.argv.slice(2)

const load = createRequire(import.meta.url)
const { connect } = load('holdfast')
const { schedule } = load('holdfast/schedule')

const holdfast = await connect(url, { requestTimeoutMs: 30_000 })
process.once('SIGTERM', () => void holdfast.close({ finishMs: 30_000 }))
console.log(`started ${Date.now()}`)
schedule(holdfast, 'job', { everyMs: Number(everyMs) }, async ({ tick }) => {
  console.log(`ran ${tick.getTime()}`)
  if (hangs) await new Promise(() => {})
})

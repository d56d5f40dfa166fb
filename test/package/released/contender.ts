// Acquires one lock in a loop until SIGTERM, and logs the start and end of each hold to a file.
import { appendFileSync } from 'node:fs'
import { connect } from 'holdfast'

const [url = '', log = ''] = process.argv.slice(2)
const holdfast = await connect(url, { ttlMs: 60_000, requestTimeoutMs: 30_000 })
const stop = new AbortController()
process.once('SIGTERM', () => stop.abort())

while (!stop.signal.aborted) {
  await holdfast.mutex('contended').run(async ({ fence }) => {
    appendFileSync(log, `${fence}\n`)
    await holdfast.inspect('contended')
    await new Promise(setImmediate)
    appendFileSync(log, `${fence}\n`)
    console.log('held')
  })
}
await holdfast.close()

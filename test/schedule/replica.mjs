/** One replica of an application with many jobs. It prints each run, and drains on SIGTERM. */
import { createRequire } from 'node:module'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const [url, jobs, everyMs, release] = process.argv.slice(2)

const load = createRequire(release ? join(release, 'package.json') : import.meta.url)
const { connect } = load('holdfast')
const { schedule } = load('holdfast/schedule')

const holdfast = await connect(url, { ttlMs: 60_000, requestTimeoutMs: 30_000 })
const onError = (error, { name }) => console.log(`error ${name} ${error.message}`)

const handles = Array.from({ length: Number(jobs) }, (_, index) => {
  const options = { everyMs: Number(everyMs), catchUp: index % 2 === 0, onError }
  return schedule(holdfast, `job-${index}`, options, async ({ tick, signal }) => {
    await sleep(index % 20, undefined, { signal })
    console.log(`ran job-${index} ${tick.getTime()}`)
  })
})

async function shutDown() {
  // Earlier releases need this to keep their ticks.
  if (release) await Promise.all(handles.map((handle) => handle.stop()))
  await holdfast.close({ finishMs: 60_000 })
}

process.once('SIGTERM', () => void shutDown())
console.log('ready')

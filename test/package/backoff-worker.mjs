/**
 * Schedules a job with the package in a given folder. Its run lasts until SIGTERM and then fails, so
 * each process makes one attempt, and the test decides when.
 */
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { join } from 'node:path'

const { folder, url, options, givesUp } = JSON.parse(process.argv[2])
const load = createRequire(join(folder, 'package.json'))
const jobs = load('holdfast/schedule')
const holdfast = await load('holdfast').connect(url, { requestTimeoutMs: 30_000 })

const stopping = once(process, 'SIGTERM')
jobs.schedule(holdfast, 'job', { ...options, onError() {} }, async () => {
  console.log('running')
  await stopping
  /** @type {Error} */
  const error = givesUp ? new jobs.NonRetryableError('401') : new Error('503')
  throw error
})
console.log('started')
await stopping
await holdfast.close({ finishMs: 30_000 })

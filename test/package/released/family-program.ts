// Uses the features that version 0.7.0 added, on a custom store and a custom engine.
import assert from 'node:assert/strict'
import { createServer } from 'node:http'
import {
  createHoldfast,
  type DeferFamilyResult,
  type DeferredFamily,
  type JobReport,
  type JobReportOptions,
  type RetryFamilyOptions,
  type RetryFamilyResult,
  type ShutdownOptions,
  type ShutdownServer,
  shutDownOnSignal,
} from 'holdfast'
import { createEngine, type Engine } from 'holdfast/engine'
import { scheduleEach } from 'holdfast/schedule'
import { SimulatedClock } from 'holdfast/testing'
import { ArrayServer } from './log-store.ts'
import { RecordEngine, Store } from './record-engine.ts'

const MINUTE = 60_000
const HOUR = 60 * MINUTE

/** An upstream fails a tick of two rows. An operator defers, reruns, resumes and erases a row. */
async function handleOutage(clock: SimulatedClock, open: () => Engine): Promise<void> {
  async function finish<T>(call: Promise<T>): Promise<T> {
    const [result] = await Promise.all([call, clock.advance(15_000)])
    return result
  }

  const worker = createHoldfast({ engine: open(), clock })
  const operator = createHoldfast({ engine: open(), clock })
  let table = [1, 2].map((id) => ({ id, everyMs: HOUR }))
  let isDown = true
  const attempts: string[] = []
  const options = { list: () => table, onError() {} }
  const rows = scheduleEach(worker, 'report', options, ({ row, attempt }) => {
    attempts.push(`${row.id}/${attempt}`)
    if (isDown) throw new Error('503')
  })
  while (attempts.length < 2) await clock.advance(MINUTE)
  await clock.advance(MINUTE)

  const deferred: DeferFamilyResult = await finish(operator.deferFamily('report'))
  assert.deepEqual(deferred, { status: 'changed' })
  assert.deepEqual(await finish(operator.deferFamily('other')), { status: 'unknown' })
  const families: readonly DeferredFamily[] =
    (await finish(operator.status())).deferredFamilies ?? []
  assert.deepEqual(
    families.map(({ name }) => name),
    ['report'],
  )
  const grace: JobReportOptions = { graceMs: HOUR }
  const report: JobReport | null = await finish(operator.job('report:1', grace))
  assert.equal(report?.failed, true)
  assert.equal(typeof report.deferredAt, 'number')

  const since: RetryFamilyOptions = { since: 0, signal: new AbortController().signal }
  const retried: RetryFamilyResult = await finish(operator.retryFamily('report', since))
  assert.deepEqual(retried, { jobs: 2, requested: 2, skipped: 0 })
  await clock.advance(5 * MINUTE)
  assert.deepEqual(attempts.toSorted(), ['1/1', '2/1'])

  isDown = false
  assert.deepEqual(await finish(operator.resumeFamily('report')), { status: 'changed' })
  await clock.advance(5 * MINUTE)
  assert.deepEqual(attempts.toSorted(), ['1/1', '1/2', '2/1', '2/2'])
  assert.deepEqual((await finish(operator.status())).problems, [])

  table = table.slice(0, 1)
  await finish(rows.refresh())
  await clock.advance(5 * MINUTE)
  assert.equal((await finish(operator.retireJob('report:2'))).status, 'forgotten')
  assert.equal(await finish(operator.job('report:2')), null)
  await finish(rows.stop())
  await finish(Promise.all([worker.close(), operator.close()]))
}

const storeClock = new SimulatedClock()
const arrays = new ArrayServer(storeClock)
await handleOutage(storeClock, () => createEngine(arrays.client(), { clock: storeClock }))

const engineClock = new SimulatedClock()
const store = new Store()
await handleOutage(engineClock, () => new RecordEngine(store, engineClock))

const holdfast = createHoldfast({ engine: new RecordEngine(new Store(), new SimulatedClock()) })
const server: ShutdownServer = createServer().listen(0, '127.0.0.1', () => {
  process.emit('SIGTERM', 'SIGTERM')
})
const shutdown: ShutdownOptions = {
  servers: [server],
  finishMs: 60_000,
  onClosed() {
    assert.equal(server.listening, false)
    console.log('done')
  },
}
shutDownOnSignal(holdfast, shutdown)

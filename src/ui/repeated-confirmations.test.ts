import { scheduleEach } from 'holdfast/schedule'
import { beforeEach, describe, expect, it } from 'vitest'
import { JobCluster } from '../../test/support/jobs/jobs.ts'
import { errorId } from '../core/status/groups.ts'
import { createUi } from './index.ts'

const ORIGIN = 'http://app.test'
const TICK = 3_600_000

let cluster: JobCluster
let runs: number

beforeEach(async () => {
  cluster = new JobCluster()
  const options = { list: () => [{ id: 1, everyMs: TICK }], onError() {} }
  scheduleEach(cluster.machine(), 'report', options, () => {
    runs++
    throw new Error('down')
  })
  await cluster.clock.advance(TICK + 10_000)
  runs = 0
})

/** Sends it to a new replica of the UI, and lets any run end. */
async function post(query: object): Promise<number> {
  const error = 'ifError' in query && { ifError: errorId(await cluster.report()) as string }
  const ui = createUi(cluster.machine(), { allowJobControl: true })
  const url = `${ORIGIN}/?${new URLSearchParams({ wait: 'false', ...query, ...error }).toString()}`
  const { status } = await ui.fetch(
    new Request(url, { method: 'POST', headers: { origin: ORIGIN } }),
  )
  await cluster.clock.advance(20_000)
  return status
}

describe.each([
  ['Run now', { resource: 'run-now', name: 'report:1' }],
  ['a rerun', { resource: 'retry-failed', name: 'report:1' }],
  ['a suggested rerun', { resource: 'retry-failed', job: 'report:1', ifTick: TICK }],
  ['the rerun of a group', { resource: 'retry-failed', job: 'report:1', ifError: '' }],
  ['the rerun of a family', { resource: 'retry-family', name: 'report', since: TICK }],
])('the confirmation of %s', (_, query) => {
  it('starts one run however often it is sent, and a new dialog starts another', async () => {
    for (const requestId of [7, 7, 7]) expect(await post({ ...query, requestId })).toBe(200)
    expect(runs).toBe(1)
    await post({ ...query, requestId: 8 })
    expect(runs).toBe(2)
  })

  it('is rejected with an invalid id', async () => {
    for (const requestId of ['new', -1, 0.5]) expect(await post({ ...query, requestId })).toBe(400)
    expect(runs).toBe(0)
  })
})

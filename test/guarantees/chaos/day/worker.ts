/** A busy application process. It reports that it is ready, and sends its log when told to stop. */
import { once } from 'node:events'
import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import { now, watchStalls } from '../history.ts'
import { reroute } from '../worker/routes.ts'
import { PERIOD_MS, type ProcessLog } from './history.ts'
import type { Load, Site } from './sites.ts'

export interface WorkerSettings {
  readonly id: string
  readonly library: string
  readonly url: string
  readonly routes: Readonly<Record<number, number>>
  readonly options: Site['options']
  readonly hasRecords: boolean
  readonly load: Load
}

const { id, library, url, routes, options, hasRecords, load } = JSON.parse(
  process.argv[2]!,
) as WorkerSettings
reroute(routes)
const require = createRequire(`${library}/package.json`)
const { connect } = require('holdfast') as typeof import('holdfast')
const { schedule } = require('holdfast/schedule') as typeof import('holdfast/schedule')

const LONG = { ttlMs: 30_000 }
const WORK_MS = 10
const log: ProcessLog = {
  calls: {},
  failures: [],
  holds: [],
  ticks: {},
  onceRuns: [],
  onceReplies: [],
  longestStallMs: 0,
}
const fail = (what: string, error: unknown): void =>
  void log.failures.push(`${what}: ${String(error)}`)
const stop = new AbortController()

const holdfast = await connect(url, options)
holdfast.on('error', ({ error }) => fail('error event', error))
holdfast.on('lost', ({ error }) => fail('lost lease', error))
watchStalls(({ from, to }) => {
  log.longestStallMs = Math.max(log.longestStallMs, Math.round(to - from))
})

/** Each caller waits for its last call, so the queues stay full without growing. */
function repeat(
  kind: string,
  callers: number,
  call: (n: number) => Promise<unknown>,
): Promise<void>[] {
  const totals = { count: 0, slowestMs: 0 }
  log.calls[kind] = totals
  let started = 0
  return Array.from({ length: callers }, async () => {
    while (!stop.signal.aborted) {
      const from = now()
      try {
        await call(started++)
        totals.count++
        totals.slowestMs = Math.max(totals.slowestMs, Math.round(now() - from))
      } catch (error) {
        fail(kind, error)
      }
      await sleep(Math.random() * load.maxPauseMs)
    }
  })
}

async function runShort(n: number): Promise<void> {
  await holdfast.mutex(`short:${id}:${n}`).run(() => sleep(WORK_MS))
}

async function runLong(n: number): Promise<void> {
  const outcome = await holdfast.mutex(`long:${id}:${n}`).tryRun(() => sleep(WORK_MS), LONG)
  if (!outcome.ran) throw new Error(`A free lock was refused as ${outcome.reason}.`)
}

async function compete(): Promise<void> {
  await holdfast.mutex('contended').run(async ({ fence }) => {
    const from = now()
    await sleep(WORK_MS)
    log.holds.push({ from, to: now(), fence })
  })
  // A quorum has no queue, so a caller that returns at once can keep its rival out.
  if (url.startsWith('quorum:')) await sleep(250)
}

/** Every process requests the same keys. */
async function runOnce(n: number): Promise<void> {
  const key = `once:${n}`
  const work = async (): Promise<string> => {
    log.onceRuns.push([key, `${id}:${n}`])
    return await sleep(WORK_MS, `${id}:${n}`)
  }
  log.onceReplies.push([key, await holdfast.once(key, work, { keepMs: 3_600_000 })])
}

const leases = [
  await holdfast.mutex(`held-long:${id}`).acquire(LONG),
  await holdfast.mutex(`held-short:${id}`).acquire(),
]
// With only a shared job, one process could hide that the other is starved.
const schedules = (hasRecords ? ['job:shared', `job:${id}`] : []).map((name) => {
  const ticks: number[] = []
  log.ticks[name] = ticks
  const settings = { everyMs: PERIOD_MS, onError: (error: unknown) => fail(name, error) }
  return schedule(holdfast, name, settings, ({ tick }) => void ticks.push(tick.getTime()))
})
const callers = [
  ...repeat('free lock', 4 * load.factor, runShort),
  ...repeat('free lock for 30 s', load.factor, runLong),
  ...repeat('contended lock', 1, compete),
  ...(hasRecords ? repeat('once', load.factor, runOnce) : []),
]
process.send!('ready')
await once(process, 'message')
stop.abort()
await Promise.all([...callers, ...schedules.map((each) => each.stop())])
for (const lease of leases) {
  if (!(await lease.release())) fail('lost lease', 'It had ended before its release.')
}
await holdfast.close()
process.send!(log)

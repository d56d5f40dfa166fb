import { fork } from 'node:child_process'
import { once } from 'node:events'
import { mkdtemp, rm } from 'node:fs/promises'
import { createRequire } from 'node:module'
import { tmpdir } from 'node:os'
import { setTimeout as sleep } from 'node:timers/promises'
import { type Proxy, startProxy } from '../../../support/network/proxy.ts'
import { reaper } from '../../../support/servers/reaper.ts'
import { workerScript } from '../fleet.ts'
import { watchStalls } from '../history.ts'
import { type DayHistory, PERIOD_MS, type ProcessLog } from './history.ts'
import { type Context, PROCESSES, type Site, sites } from './sites.ts'
import type { WorkerSettings } from './worker.ts'

export interface Day {
  readonly site: string
  /** Added to each round trip. */
  readonly latencyMs: number
  readonly pool: 'smallest' | 'default'
  /** The folder of a built package. */
  readonly library: string
  /** The day lasts longer if its maintenance does. */
  readonly durationMs: number
}

const LOADS = { smallest: { factor: 1, maxPauseMs: 10 }, default: { factor: 4, maxPauseMs: 10 } }

interface Worker {
  connections(): Promise<number>
  finish(): Promise<ProcessLog>
}

/** Keeps the processes busy while the servers are maintained. */
export async function runDay(day: Day): Promise<DayHistory> {
  const folder = await mkdtemp(`${tmpdir()}/holdfast-day-`)
  reaper.watchFolder(folder)
  const resources: AsyncDisposable[] = []
  const use: Context['use'] = (resource) => {
    resources.unshift(resource)
    return resource
  }
  try {
    const { durationMs } = day
    const site = await sites[day.site]!({
      folder,
      durationMs,
      use,
      hasSmallestPool: day.pool === 'smallest',
    })
    // A new Redis server is paused, because it looks like one that has lost its data.
    if (site.options.afterFailover) {
      const { connect } = createRequire(`${day.library}/package.json`)(
        'holdfast',
      ) as typeof import('holdfast')
      await using operator = await connect(site.url('operator'), site.options)
      await operator.endRecovery()
    }
    const workers = await Promise.all(PROCESSES.map((id) => startWorker(id, day, site, use)))
    return await observe(day, site, workers)
  } finally {
    for (const resource of resources) await resource[Symbol.asyncDispose]()
    await rm(folder, { recursive: true, force: true })
  }
}

async function observe(
  { durationMs }: Day,
  site: Site,
  workers: readonly Worker[],
): Promise<DayHistory> {
  // A job gets one period to register, and its last tick gets one to start.
  const from = Date.now() + PERIOD_MS
  const maintenance = sleep(PERIOD_MS).then(() => Promise.all([site.maintain(), sleep(durationMs)]))
  const end = maintenance.then(() => sleep(PERIOD_MS, true))
  let connections = 0
  let proxyStallMs = 0
  using _ = watchStalls((stall) => {
    proxyStallMs = Math.max(proxyStallMs, Math.round(stall.to - stall.from))
  })
  while (!(await Promise.race([end, sleep(500, false)]))) {
    for (const worker of workers) connections = Math.max(connections, await worker.connections())
  }
  const due = { from, to: Date.now() - PERIOD_MS }
  const logs = await Promise.all(workers.map((worker) => worker.finish()))
  return { logs, due, connections, connectionLimit: site.connectionLimit, proxyStallMs }
}

async function startWorker(id: string, day: Day, site: Site, use: Context['use']): Promise<Worker> {
  const links: Proxy[] = []
  const routes: Record<number, number> = {}
  for (const targetPort of site.ports) {
    const link = use(await startProxy({ targetPort, opaque: true }))
    link.delay({ requestMs: day.latencyMs / 2, replyMs: day.latencyMs / 2 })
    links.push(link)
    routes[targetPort] = link.port
  }
  const settings: WorkerSettings = {
    id,
    library: day.library,
    url: site.url(id),
    routes,
    options: site.options,
    hasRecords: day.site !== 'quorum',
    load: (day.pool === 'default' && site.load) || LOADS[day.pool],
  }
  const child = fork(await workerScript('day/worker'), [JSON.stringify(settings)], { execArgv: [] })
  reaper.watchProcess(child)
  use({ [Symbol.asyncDispose]: async () => void child.kill('SIGKILL') })
  const closed = once(child, 'close')
  const receive = async (): Promise<unknown> => {
    const [message] = await Promise.race([
      once(child, 'message'),
      closed.then(() => Promise.reject(new Error(`${id} crashed.`))),
      sleep(60_000, 0, { ref: false }).then(() => Promise.reject(new Error(`${id} hangs.`))),
    ])
    return message
  }
  await receive()
  return {
    connections: async () =>
      (await site.connections?.(id)) ?? Math.max(0, ...links.map(({ counters }) => counters.open)),
    async finish() {
      if (links.some(({ counters }) => counters.connections === 0)) {
        throw new Error(`${id} bypassed the proxy that adds the latency.`)
      }
      child.send('stop', () => {})
      return (await receive()) as ProcessLog
    },
  }
}

/** An application process. It runs every workload of the plan on one Holdfast until SIGTERM. */
import { once, setMaxListeners } from 'node:events'
import { createInterface } from 'node:readline'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Holdfast } from 'holdfast'
import { now, watchStalls } from '../history.ts'
import { Random } from '../random.ts'
import type { Workload } from '../workload.ts'
import type { Shared } from './call.ts'
import { Client, load } from './client.ts'
import { clients } from './clients.ts'
import { describeError, log, settings } from './log.ts'
import { reroute } from './routes.ts'

export type Command =
  | { readonly type: 'block' | 'hang'; readonly ms: number }
  | { readonly type: 'signal at grant'; readonly signal: NodeJS.Signals }

const { plan, deployment } = settings
if (settings.routes) reroute(settings.routes)
const stop = new AbortController()
setMaxListeners(0, stop.signal)
const note = (type: string, data: unknown): void => log({ type: 'note', note: { type, data } })

const reportedAt = new Map<string, number>()
const shared: Shared = {
  stopping: stop.signal,
  hangsUntil: 0,
  reportProgress(workload) {
    const at = now()
    if (at - (reportedAt.get(workload) ?? 0) < 200) return
    reportedAt.set(workload, at)
    process.stdout.write(`${workload} ${at}\n`)
  },
}

process.on('SIGTERM', () => stop.abort())
process.on('uncaughtException', (error) => note('uncaught', error.stack ?? String(error)))
let stalledMs = 0
watchStalls(({ from, to }) => {
  log({ type: 'stall', from }, to)
  stalledMs += to - from
  process.stdout.write(`stalled ${stalledMs}\n`)
})
const random = new Random(settings.seed)
let onGrant = (): void => {}
const commands = createInterface({ input: process.stdin }).on('line', (line) => {
  const command = JSON.parse(line) as Command
  if (command.type === 'signal at grant') {
    onGrant = () => void (random.chance(0.5) && process.kill(process.pid, command.signal))
  } else if (command.type === 'hang') shared.hangsUntil = now() + command.ms
  else Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, command.ms)
})

/** Retries like an application that its supervisor restarts. */
async function connect(): Promise<{ holdfast: Holdfast; close?: () => unknown } | undefined> {
  while (!stop.signal.aborted) {
    let connection: Awaited<ReturnType<(typeof clients)[string]>> | undefined
    try {
      connection = await clients[deployment.client]!(settings.url)
      const holdfast = await load('holdfast').connect(connection.client as string, plan.options)
      return { ...connection, holdfast }
    } catch (error) {
      note('connect failed', describeError(error))
      void Promise.resolve(connection?.close?.()).catch(() => {})
      await sleep(300)
    }
  }
  return undefined
}

async function serve(holdfast: Holdfast): Promise<void> {
  holdfast.on('error', ({ error }) => note('error event', describeError(error)))
  holdfast.on('lost', ({ lease, error }) =>
    note('lost', { fence: lease.fence, reason: error.reason }),
  )
  holdfast.on('granted', () => onGrant())
  const running = plan.workloads.map(({ type, id, options }) => {
    const client = new Client(id, holdfast, random.seed(), shared)
    const loading = import(`../workloads/${type}.mjs`) as Promise<{ workload: Workload }>
    return { client, done: loading.then(({ workload }) => workload.run(client, options)) }
  })
  if (!stop.signal.aborted) await once(stop.signal, 'abort')
  const { stopsSchedules, finishMs } = deployment.shutdown
  const schedules = stopsSchedules ? running.flatMap(({ client }) => client.schedules) : []
  if (schedules.length > 0) await Promise.all(schedules.map((schedule) => schedule.stop()))
  await holdfast.close({ finishMs })
  await Promise.all(running.map(({ done }) => done))
}

process.stdout.write(`started ${now()}\n`)
// A client library can wait forever for its first connection.
const connection = await Promise.race([connect(), once(stop.signal, 'abort').then(() => undefined)])
if (connection === undefined) process.exit(0)
await serve(connection.holdfast)
commands.close()
process.stdin.destroy()
setTimeout(() => {
  note('lingering', process.getActiveResourcesInfo())
  process.exit(0)
}, 15_000).unref()
void Promise.resolve(connection.close?.()).catch(() => {})

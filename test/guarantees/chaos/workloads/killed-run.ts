import { spawn } from 'node:child_process'
import { text } from 'node:stream/consumers'
import {
  hasServerEvent,
  isDisturbed,
  isImpaired,
  MAX_PAUSE_MS,
  operationsOf,
  spanOf,
} from '../queries.ts'
import type { Client } from '../worker/client.ts'
import type { Workload } from '../workload.ts'

/** Faults can use up some of the retries before the work starts. */
const TIMING = { everyMs: 1000, ttlMs: 2000, retries: 10, retryDelayMs: 100 }
const WAIT_MS = 15_000

/** A program that prints the tick of its first run, and is killed during that run. */
const PROGRAM = `
  const { library, url, options, name, timing } = JSON.parse(process.argv[1])
  const load = require('node:module').createRequire(library + '/package.json')
  setTimeout(() => process.exit(1), 30_000)
  load('holdfast').connect(url, options).then((holdfast) =>
    load('holdfast/schedule').schedule(holdfast, name, { ...timing, onError() {} }, ({ tick }) => {
      require('node:fs').writeSync(1, String(tick.getTime()))
      process.kill(process.pid, 'SIGKILL')
    }))`

/** A process is killed during a run, which the next process must retry before any later tick. */
export const workload: Workload = {
  needs: 'records',

  draw: () => ({ ttlMs: TIMING.ttlMs, isShared: true }),

  async run(client) {
    // Starting a process is expensive.
    if (client.settings.slot > 0) return
    let count = 0
    const step = async (): Promise<void> => {
      const name = `${client.id}:${client.settings.id}-${++count}`
      let tick: number | undefined
      await client.call('kill', name, async () => {
        tick = await runUntilKilled(client, name)
        return tick ?? false
      })
      if (tick === undefined || client.stopping.aborted) return
      await takeOver(client, name)
    }
    await client.repeat(step, { pauseMs: 6000 })
  },

  *check(history, id) {
    const operations = operationsOf<unknown, number | false>(history, id)
    for (const next of operations.filter(({ call, endedAt }) => call === 'take over' && endedAt)) {
      const { lock, process, output } = next
      const killed = operations.find((each) => each.call === 'kill' && each.lock === lock)!
      if (output === killed.output) continue
      const span = { from: killed.invokedAt, to: spanOf(next).to }
      const isExempt =
        output === false &&
        (isImpaired(history, process, span) ||
          isDisturbed(history, span, next) ||
          // A recovery pause can still have been running.
          hasServerEvent(history, { ...span, from: span.from - MAX_PAUSE_MS }))
      const message = `the killed tick ${killed.output} was not retried ${output ? `before ${output}` : 'in time'}`
      yield { check: 'omission', message, lock, process, isExempt, ...span }
    }
  },
}

/** Resolves to the tick of the killed run, unless a fault kept the job from starting. */
async function runUntilKilled(client: Client, name: string): Promise<number | undefined> {
  const { library, applicationUrl: url, plan } = client.settings
  const settings = JSON.stringify({ library, url, options: plan.options, name, timing: TIMING })
  const child = spawn(process.execPath, ['-e', PROGRAM, settings], {
    stdio: ['ignore', 'pipe', 'inherit'],
    signal: client.stopping,
  }).on('error', () => {})
  return Number(await text(child.stdout)) || undefined
}

/** Records the tick of the first run in this process. */
async function takeOver(client: Client, name: string): Promise<void> {
  const started = new AbortController()
  const { schedule } = client.load('holdfast/schedule')
  const job = schedule(client.holdfast, name, { ...TIMING, onError: () => {} }, ({ tick }) =>
    started.abort(tick.getTime()),
  )
  await client.call('take over', name, async () => {
    await client.sleep(WAIT_MS, started.signal)
    return started.signal.aborted && (started.signal.reason as number)
  })
  await job.stop()
}

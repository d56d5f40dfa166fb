/** One machine of the campaign. It appends what its job does to a shared journal. */
import { appendFileSync, existsSync, rmSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'

const [url, folder, everyMs, skewMs] = process.argv.slice(2)

const trueNow = Date.now
globalThis.Date = class extends Date {
  constructor(...args) {
    super(...(args.length === 0 ? [Date.now()] : args))
  }

  static now() {
    return trueNow() + Number(skewMs)
  }
}

const { createHoldfast } = await import('holdfast')
const { schedule } = await import('holdfast/schedule')

const holdfast = createHoldfast({ url, namespace: 'campaign', ttlMs: 3000 })
const log = (file, entry) => appendFileSync(join(folder, file), `${JSON.stringify(entry)}\n`)
const options = { everyMs: Number(everyMs), retries: 10, retryDelayMs: 20, onError: () => {} }

const handle = schedule(holdfast, 'job', options, async ({ tick, attempt, signal, fence }) => {
  const step = (name) => {
    // Read before the check, so that a stall cannot make a valid step look late.
    const at = Number(process.hrtime.bigint() / 1000n)
    signal.throwIfAborted()
    log('steps', { name, at, wallMs: trueNow(), tick: tick.getTime(), attempt, fence })
  }
  step('start')
  // The engine keeps only the last runs, so every run saves a copy.
  for (const report of await holdfast.jobs()) log('reports', report)
  for (const fault of ['die', 'fail']) {
    if (!existsSync(join(folder, fault))) continue
    rmSync(join(folder, fault))
    if (fault === 'die') process.kill(process.pid, 'SIGKILL')
    throw new Error('injected failure')
  }
  // Some runs outlast the next tick.
  const isLong = (tick.getTime() / options.everyMs) % 11 === 0
  await sleep(options.everyMs * (isLong ? 1.5 : 0.2))
  step('end')
})

process.once('SIGTERM', () => void handle.stop().then(() => holdfast.close()))
console.log('ready')

// One replica of a service with a schedule for each row. An error ends the process.
import { readFileSync } from 'node:fs'
import { setTimeout as sleep } from 'node:timers/promises'
import { schedulers } from '../contenders/schedulers.mjs'
import { collect } from './collect.mjs'

const job = JSON.parse(process.argv[2])
const ran = []
const errors = []
let lastStartAt = 0
let stopWatching

/** The CPU time of the main thread, which other load on the machine does not add to. */
function threadCpuMs() {
  if (process.platform !== 'linux') return Number.NaN
  return Number.parseInt(readFileSync('/proc/thread-self/schedstat', 'utf8'), 10) / 1e6
}

/** Returns a function that ends the watch, and gives the longest gap between two timers. */
function watchBlocks() {
  let before = threadCpuMs()
  let longestMs = 0
  const timer = setInterval(() => {
    const now = threadCpuMs()
    longestMs = Math.max(longestMs, now - before)
    before = now
  }, 5)
  return () => {
    clearInterval(timer)
    return longestMs
  }
}

const scheduler = await schedulers
  .find(({ name, engine }) => name === job.contender && engine === job.engine)
  .open(job.url, (error) => errors.push(String(error)))

const tasks = {
  async store({ rows, tick }) {
    await scheduler.store(rows, tick)
  },
  async pause({ rows }) {
    for (const { id } of rows) await scheduler.pause(id)
  },
  async start({ table }) {
    stopWatching = watchBlocks()
    await scheduler.start(
      // Like a driver, it returns new objects and strings each time.
      () => JSON.parse(table),
      (id) => {
        ran.push(id)
        lastStartAt = Date.now()
      },
    )
  },
  started: () => ({ blockMs: stopWatching() }),
  progress: () => ({ runs: ran.length, lastStartAt }),
  cpu() {
    const { user, system } = process.cpuUsage()
    return { cpuMs: (user + system) / 1000 }
  },
  outcomes: () => ({ ran, errors }),
  async memory() {
    for (let pass = 0; pass < 2; pass++) {
      await sleep(10)
      collect()
    }
    return { heap: process.memoryUsage().heapUsed, peakRss: process.resourceUsage().maxRSS * 1024 }
  },
}

const run = async ({ task, options }) => process.send({ ...(await tasks[task](options)) })

process.on('disconnect', () => process.exit())
process.on('message', (message) => void run(message))
process.send('ready')

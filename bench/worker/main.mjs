// Runs one contender's tasks. An error ends the process, and the parent reports its stderr.
import { getHeapStatistics } from 'node:v8'
import { findContender } from '../contenders/index.mjs'
import { capacityTasks } from './capacity.mjs'
import { contendedTasks } from './contended.mjs'
import { queueTasks } from './queue.mjs'
import { serviceTasks } from './service.mjs'
import { uncontendedTasks } from './uncontended.mjs'

/**
 * @typedef {object} Worker
 * @property {import('../contenders/index.mjs').Client} client
 * @property {(options?: object) => Promise<Worker['client']>} open Opens another client.
 * @property {string} prefix Starts every lock name.
 * @property {number} index The position among the contender's processes.
 */

process.on('disconnect', () => process.exit())

const job = JSON.parse(process.argv[2])
const open = (options) => findContender(job.engine, job.contender).open({ ...job, ...options })
const worker = { client: await open(), open, prefix: job.prefix, index: job.index }
const tasks = {
  ...uncontendedTasks(worker),
  ...(await contendedTasks(worker)),
  ...queueTasks(worker),
  ...serviceTasks(worker),
  ...capacityTasks(worker),
}

const allocated = () => getHeapStatistics().total_allocated_bytes

async function run({ task, options }) {
  const allocatedBefore = allocated()
  const cpu = process.cpuUsage()
  const startedAt = performance.now()
  const result = await tasks[task](options)
  const { user, system } = process.cpuUsage(cpu)
  process.send({
    ms: performance.now() - startedAt,
    cpuUs: user + system,
    allocatedBytes: allocated() - allocatedBefore,
    ...result,
  })
}

process.on('message', (message) => void run(message))
process.send('ready')

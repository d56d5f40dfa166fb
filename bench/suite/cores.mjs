import { execFileSync } from 'node:child_process'
import { existsSync } from 'node:fs'

/*
 * Servers get one core, and clients the others. Otherwise the scheduler moves some sequential
 * clients to the server's core, where a round trip takes an unrealistic third of the time.
 */

/** `undefined` with one core, without `taskset`, or with `--shared-cores`. */
const cores = divide()

function divide() {
  if (process.env.HOLDFAST_BENCH_SHARED_CORES) return undefined
  try {
    const own = String(process.pid)
    const [list] = /[\d,-]+$/.exec(taskset('-cp', own).trim())
    // Changes nothing, but fails if pinning is not permitted.
    taskset('-acp', list, own)
    const all = list.split(',').flatMap(expanded)
    const server = all.pop()
    return all.length > 0
      ? { server: String(server), clients: all.join(','), any: list }
      : undefined
  } catch {
    return undefined
  }
}

/** "0-3" or "7". */
function expanded(range) {
  const [first, last = first] = range.split('-').map(Number)
  return Array.from({ length: last - first + 1 }, (_, at) => first + at)
}

function taskset(...args) {
  return execFileSync('taskset', args, { encoding: 'utf8', stdio: ['ignore', 'pipe', 'pipe'] })
}

/**
 * @param {'server' | 'clients' | 'any'} role
 * @param {number[]} pids
 */
export function pin(role, pids) {
  if (!cores) return
  for (const pid of pids) {
    try {
      taskset('-acp', cores[role], String(pid))
    } catch (error) {
      // A PostgreSQL backend may have exited since it was listed.
      if (existsSync(`/proc/${pid}`)) throw error
    }
  }
}

export const coreAssignment = cores ? 'servers pinned to one core' : 'cores shared'

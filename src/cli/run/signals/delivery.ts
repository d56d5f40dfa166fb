import { readdirSync } from 'node:fs'
import { setImmediate as nextTurn, setTimeout as sleep } from 'node:timers/promises'
import { readProcLink, readProcStat } from '../../../system/proc.ts'

/** A thread can also be busy with something else, such as garbage collection. */
const MAX_WAIT_MS = 1000

/**
 * Resolves when the signals already sent to this process have reached their listeners. The kernel
 * can hand a signal to any thread, which stays runnable until it has notified the event loop.
 */
export async function signalsDelivered(): Promise<void> {
  const giveUpAt = performance.now() + MAX_WAIT_MS
  while (otherThreads().some(isRunnable) && performance.now() < giveUpAt) await sleep(1)
  // The event loop polls for signals between these two.
  await nextTurn()
  await nextTurn()
}

/** Empty without Linux's `/proc`. */
function otherThreads(): string[] {
  // This differs from `process.pid` if /proc belongs to another PID namespace.
  const main = readProcLink('self')
  try {
    return readdirSync('/proc/self/task').filter((id) => id !== main)
  } catch {
    return []
  }
}

function isRunnable(thread: string): boolean {
  return readProcStat(`self/task/${thread}`)?.state === 'R'
}

import { setTimeout as sleep } from 'node:timers/promises'

export const RETRIED_ROW = 'retried row'

const RETRY_MS = 10

/**
 * The lock that an application would write itself, without a lease, fencing token or queue.
 * @param {object} table
 * @param {(name: string) => Promise<unknown>} table.insert Resolves to a falsy value if it is held.
 * @param {(name: string) => Promise<unknown>} table.remove
 * @param {() => Promise<unknown>} table.close
 * @returns {import('./index.mjs').Client}
 */
export function retriedLocks({ insert, remove, close }) {
  return {
    lock: (name, signal) => ({
      async acquire() {
        while (!(await insert(name))) {
          await sleep(RETRY_MS)
          signal?.throwIfAborted()
        }
      },
      release: () => remove(name),
    }),
    close,
  }
}

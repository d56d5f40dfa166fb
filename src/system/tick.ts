import { nextTick, setImmediate, setTimeout } from './timers.ts'
import { isWorkers } from './workers.ts'

const RESOLVED: Promise<void> = Promise.resolve()

let pendingActions = 0
const delayedFlushes: (() => void)[] = []

/** Called from a microtask, this runs `action` once the microtask queue is empty. */
export function afterMicrotasks(action: () => void): void {
  pendingActions += 1
  nextTick(runAction, action)
}

/**
 * Runs `flush` before the event loop continues, but after any chain of `afterMicrotasks`. The
 * callers of one batch of replies resume along such a chain, so their requests share a batch again.
 * After an uncaught exception, I/O may come first, so no order may depend on when `flush` runs.
 */
export function atEndOfTick(flush: () => void): void {
  nextTick(() => (pendingActions > 0 ? delayedFlushes.push(flush) : flush()))
}

/** Runs `action` in a later turn of the event loop, or at once if there are no real timers. */
export function afterTurn(action: () => void, delayMs: number): void {
  // If `node:test` faked the timers before this module loaded, only their names show it.
  const isFake = [setImmediate, setTimeout].some(({ name }) => name.startsWith('bound '))
  if (isFake && !isWorkers) action()
  else if (delayMs > 0) setTimeout(action, delayMs)
  else setImmediate(action)
}

function runAction(action: () => void): void {
  try {
    action()
  } finally {
    // The caller that `action` has resumed runs first, and may continue the chain.
    void RESOLVED.then(endAction)
  }
}

function endAction(): void {
  if (--pendingActions > 0) return
  for (const flush of delayedFlushes.splice(0)) atEndOfTick(flush)
}

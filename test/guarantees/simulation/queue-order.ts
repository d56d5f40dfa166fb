import type { Claim, LockState } from 'holdfast'
import type { MemoryStore } from 'holdfast/memory'
import type { Checker } from './checker.ts'

/**
 * Checks FIFO order before and after each operation on a queue. A new holder must have been ahead
 * of all remaining waiters, waiters keep their order, and a new waiter without a ticket joins at
 * the back.
 */
export class QueueOrder {
  readonly #checker: Checker
  readonly #last = new Map<string, LockState | null>()

  constructor(checker: Checker) {
    this.#checker = checker
  }

  /** Runs an operation, and checks the queues of these locks. */
  around<T>(store: MemoryStore, names: readonly string[], step: () => T, claim?: Claim): T {
    const before = names.map((name) => {
      const state = store.inspect(name)
      // Check the changes caused by expiry since the last operation.
      this.#compare(name, this.#last.get(name) ?? null, state)
      return state
    })
    const result = step()
    for (const [at, name] of names.entries()) {
      const after = store.inspect(name)
      this.#compare(name, before[at] ?? null, after, claim)
      this.#last.set(name, after)
    }
    return result
  }

  /** Resets the expected order after the server has lost its data. */
  forget(): void {
    this.#last.clear()
  }

  #compare(name: string, before: LockState | null, after: LockState | null, claim?: Claim): void {
    if (before === null || after === null) return
    const waited = before.waiters.map(({ identity }) => identity)
    const waits = new Set(after.waiters.map(({ identity }) => identity))
    const orderBefore = waited.filter((identity) => waits.has(identity))
    const waitersAfter = after.waiters.map(({ identity }) => identity)
    const orderAfter = waitersAfter.filter((identity) => waited.includes(identity))
    if (orderBefore.join() !== orderAfter.join())
      this.#checker.note('queue order', `${name}: waiters were reordered`)
    if (claim !== undefined && claim.ticket === undefined && !waited.includes(claim.identity)) {
      const at = waitersAfter.indexOf(claim.identity)
      if (at !== -1 && at < orderBefore.length) {
        this.#checker.note('queue order', `${name}: ${claim.identity} jumped the queue`)
      }
    }
    const held = new Set(before.holders.map(({ identity }) => identity))
    for (const { identity } of after.holders) {
      if (held.has(identity) || identity === '') continue
      // A waiter with a ticket regains its position, which may be the front.
      if (identity === claim?.identity && claim.ticket !== undefined) continue
      const at = waited.indexOf(identity)
      const passed = (at === -1 ? waited : waited.slice(0, at)).find((each) => waits.has(each))
      if (passed !== undefined) {
        this.#checker.note('queue order', `${name}: ${identity} was granted before ${passed}`)
      }
    }
  }
}

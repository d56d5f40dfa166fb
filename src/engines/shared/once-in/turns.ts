// Savepoints must not interleave, so the calls of one transaction take turns.
import { AsyncLocalStorage } from 'node:async_hooks'
import { HoldfastError, quote } from '../../../core/contract/errors.ts'
import { sharedState } from '../../../core/util/copies.ts'

/** Parallel calls: those of one transaction, or those nested directly in one call. */
interface Batch {
  size: number
  /** The end of the last turn. */
  tail: Promise<unknown>
  /** The call whose work is running. */
  working: Turn | undefined
  /** The calls that have had their turn, unless their transaction has ended since. */
  readonly finished: Turn[]
  readonly drained: PromiseWithResolvers<void>
}

/** By the identity of the transaction. Objects cannot tell: they are both shared and wrapped. */
type Batches = Map<string, Batch>

/** Whether the transaction that made this claim has ended. */
export type HasEnded = (key: string, claim: string) => Promise<boolean>

const state = sharedState(globalThis, 'onceIn.turns.1', () => ({
  /** The calls whose work has started the current code, outermost first. */
  enclosing: new AsyncLocalStorage<readonly Turn[]>(),
  batches: new Map() as Batches,
}))

function openTurns(): Turn[] {
  return (state.enclosing.getStore() ?? []).filter((turn) => turn.isOpen)
}

/** One call's place among the others. Its fields are public, because copies of Holdfast share them. */
export class Turn {
  readonly key: string
  readonly claim: string
  /** The object that the call was given, and the one that its work got. Only Prisma's differ. */
  readonly given: object
  inner: object
  identity: string | undefined
  batch: Batch | undefined
  /** From the start of the work until it and its nested calls have ended. */
  isOpen = false
  /** Set if the work has waited for a parallel call. */
  deadlock: Error | undefined
  /** Set if a later call of its batch has found their transaction ended. */
  loss: { readonly error: unknown } | undefined
  readonly nested: Batches = new Map()
  /** Calls that the work has made, unless they have ended or belong to another transaction. */
  readonly pending: Set<Promise<void>> = new Set()
  #outer = openTurns()
  readonly #joined = Promise.withResolvers<void>()
  readonly #releases = new Map<Turn, () => void>()

  /** The caller must call `leave`. */
  constructor(key: string, claim: string, transaction: object) {
    this.key = key
    this.claim = claim
    this.given = this.inner = transaction
    for (const outer of this.#outer) {
      const { promise, resolve } = Promise.withResolvers<void>()
      outer.pending.add(promise)
      this.#releases.set(outer, () => {
        outer.pending.delete(promise)
        resolve()
      })
    }
  }

  /**
   * Calls `attempt` in its turn, with the object to use. Parallel calls also settle together.
   * Otherwise one caller's next statement, or its ROLLBACK, would arrive during another's work.
   */
  async take<T>(
    identity: string,
    hasEnded: HasEnded | undefined,
    attempt: (transaction: object) => Promise<T>,
  ): Promise<T> {
    const { key, given } = this
    this.identity = identity
    for (const [outer, release] of this.#releases) if (outer.identity !== identity) release()
    const enclosing = this.#outer.filter((outer) => outer.identity === identity)
    if (enclosing.some((outer) => outer.key === key)) {
      const message = `onceIn(${quote(key)}) is inside its own work. Use a different key.`
      throw new HoldfastError('HOLDFAST_DEADLOCK', message, { lock: key })
    }
    const parent = enclosing.at(-1)
    const batches = parent?.nested ?? state.batches
    const other = batches.get(identity)?.working
    // Work that hangs beyond its transaction must not block the connection's later transactions.
    if (other && (await hasEnded?.(other.key, other.claim))) {
      if (batches.get(identity)?.working === other) batches.delete(identity)
    }
    const batch = batches.getOrInsertComputed(identity, createBatch)
    batch.size++
    this.batch = batch
    this.#joined.resolve()
    const outcome = batch.tail.then(() => attempt(parent?.given === given ? parent.inner : given))
    const onEnd = (): void => {
      batch.finished.push(this)
      if (--batch.size > 0) return
      if (batches.get(identity) === batch) batches.delete(identity)
      batch.drained.resolve()
    }
    batch.tail = outcome.then(onEnd, onEnd)
    await batch.drained.promise
    const result = await outcome
    if (this.loss) throw this.loss.error
    return result
  }

  /** The transaction has ended, so the calls before this one must not report their work as done. */
  failEarlier(error: unknown): void {
    for (const turn of (this.batch as Batch).finished.splice(0)) turn.loss = { error }
  }

  /** Runs the work, and outlasts its nested calls, whose savepoints are inside this call's. */
  async runWork<T>(inner: object, work: () => T | PromiseLike<T>): Promise<T> {
    const batch = this.batch as Batch
    this.inner = inner
    this.isOpen = true
    batch.working = this
    const outer = this.#outer.filter((turn) => turn.isOpen)
    let result: T
    try {
      result = await state.enclosing.run([...outer, this], async () => await work())
    } finally {
      while (this.pending.size > 0) await Promise.all(this.pending)
      this.isOpen = false
      batch.working = undefined
    }
    // Work that has caught this error would take the other call for a failure.
    if (this.deadlock) throw this.deadlock
    return result
  }

  leave(): void {
    this.#joined.resolve()
    for (const release of this.#releases.values()) release()
    this.#releases.clear()
    // Otherwise the chain would grow forever if each work starts the next call.
    this.#outer = []
  }

  /** Rejects if one of these calls, whose work waits for this call, must end before it can settle. */
  async refuseParallel(waiters: readonly Turn[]): Promise<void> {
    await this.#joined.promise
    const waiter = waiters.find((turn) => turn.isOpen && turn.batch === this.batch)
    if (waiter === undefined) return
    waiter.deadlock ??= new HoldfastError(
      'HOLDFAST_DEADLOCK',
      `The work of onceIn(${quote(waiter.key)}) waits for onceIn(${quote(this.key)}), but parallel calls in one transaction settle together. Await one call before you start the other.`,
      { lock: waiter.key },
    )
    throw waiter.deadlock
  }
}

function createBatch(): Batch {
  return {
    size: 0,
    tail: Promise.resolve(),
    working: undefined,
    finished: [],
    drained: Promise.withResolvers(),
  }
}

/**
 * A call's promise, which notices work that waits for it. `await` calls `then` only on a subclass,
 * and does so in the waiter's async context. A wait through another promise cannot be seen.
 */
export class TurnPromise<T> extends Promise<T> {
  #turn: Turn | undefined

  static override get [Symbol.species](): PromiseConstructor {
    return Promise
  }

  static of<T>(turn: Turn, outcome: Promise<T>): Promise<T> {
    const promise = new TurnPromise<T>((resolve, reject) => void outcome.then(resolve, reject))
    promise.#turn = turn
    return promise
  }

  // oxlint-disable-next-line unicorn/no-thenable -- It is a promise.
  override then<A = T, B = never>(
    onValue?: ((value: T) => A | PromiseLike<A>) | null,
    onError?: ((reason: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    const waiters = openTurns()
    if (waiters.length === 0) return super.then(onValue, onError)
    return Promise.all([super.then(), this.#turn?.refuseParallel(waiters)])
      .then(([value]) => value)
      .then(onValue, onError)
  }
}

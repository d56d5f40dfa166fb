import { strict as assert } from 'node:assert'
import { randomBytes } from 'node:crypto'
import type { ContractEnvironment } from 'holdfast/testing'
import type { Engine, EntryStatus, QueueEntry } from '../../../src/core/contract/engine.ts'
import type { QueueStatus } from '../../../src/engines/shared/queue/status.ts'
import type { Actor } from './reference.ts'

/** How many processes call the engine. */
export const PROCESSES = 3

/** The engine under test: its instances, and the results that they have returned so far. */
export class System {
  readonly engines: readonly Engine[]
  steps = 0
  readonly #world: ContractEnvironment
  readonly #shortMs: number
  readonly #history = randomBytes(6).toString('hex')
  /** Per lock, the engine's fencing token for each token of the reference. */
  readonly #fences = new Map<number, Map<number, number>>()
  #startedMs: number
  #inconclusive = false

  private constructor(world: ContractEnvironment, engines: readonly Engine[], shortMs: number) {
    this.#world = world
    this.engines = engines
    this.#shortMs = shortMs
    this.#startedMs = world.clock.now()
  }

  static async start(world: ContractEnvironment, shortMs: number): Promise<System> {
    const engines = await Promise.all(Array.from({ length: PROCESSES }, () => world.engine()))
    return new System(world, engines, shortMs)
  }

  /**
   * Whether so much real time has passed since the last pause that a short TTL may have expired
   * without the reference knowing.
   */
  get inconclusive(): boolean {
    this.#inconclusive ||= this.#world.clock.now() - this.#startedMs > this.#shortMs / 2
    return this.#inconclusive
  }

  /** Whether waiters are notified of their grants. */
  get pushes(): boolean {
    return this.engines.every(({ guarantees }) => guarantees.push)
  }

  engineOf(actor: Actor): Engine {
    return this.engines[actor.process] as Engine
  }

  nameOf(lock: number): string {
    return `model:${this.#history}:${lock}`
  }

  entryOf(actor: Actor): QueueEntry {
    return { ...actor.entry, name: this.nameOf(actor.lock) }
  }

  /** Drops the reply to the actor's next call, if the environment supports it. */
  async loseReply(actor: Actor): Promise<void> {
    await this.#world.loseReply?.(this.engineOf(actor))
  }

  /** Advances time, and restarts the measurement of real time. */
  async pause(ms: number): Promise<void> {
    if (this.inconclusive) return
    await this.#world.advance(ms)
    this.#startedMs = this.#world.clock.now()
  }

  /** The next status that a waiter receives without polling. */
  async nextStatus(actor: Actor): Promise<EntryStatus> {
    const giveUp = new AbortController()
    const notification = this.engineOf(actor).wait(this.entryOf(actor), giveUp.signal)
    let over = false
    const done = () => {
      over = true
    }
    notification.then(done, done)
    await this.#world.settle(() => over)
    return await notification
  }

  /** Compares an actor's status on both sides, unless too much real time has passed. */
  compare(actor: Actor, expected: QueueStatus, status: EntryStatus): void {
    if (this.inconclusive) return
    const who = `actor ${actor.number}`
    assert.equal(status.state, expected.state, `${who} is ${status.state}`)
    if (expected.state === 'held' && status.state === 'held') {
      this.#compareFence(actor.lock, expected.fence, status.fence)
    }
    if (expected.state === 'waiting' && status.state === 'waiting') {
      assert.equal(status.ahead, expected.ahead, `${who} has ${status.ahead} ahead`)
      actor.tickets = { reference: expected.ticket, real: status.ticket }
    }
  }

  /** A grant keeps its token, and later grants have larger ones, in any order of delivery. */
  #compareFence(lock: number, expected: number, fence: number): void {
    const fences = this.#fences.get(lock) ?? new Map<number, number>()
    this.#fences.set(lock, fences)
    assert.equal(fence, fences.get(expected) ?? fence, 'a grant changed its fence')
    fences.set(expected, fence)
    const inOrder = [...fences].sort(([one], [other]) => one - other).map(([, real]) => real)
    for (const [index, later] of inOrder.entries()) {
      const before = inOrder[index - 1] ?? 0
      assert.ok(later > before, `fence ${later} was granted after ${before}`)
    }
  }
}

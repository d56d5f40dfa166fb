import type { Random, Timer } from '../../core/contract/clock.ts'
import type { Runtime } from '../../core/runtime/runtime.ts'
import { startTimeout } from '../../core/timing/timeout.ts'
import type { ControlsWatcher } from '../claiming/controls-watcher.ts'

const STEPS_PER_TURN = 16

/** With far fewer, each read of the controls would be shared by too few claims. */
const MAX_STEPS = 96

/** A distant server needs more steps in progress for the same rate. */
const STEPS_PER_LATENCY_MS = 4

/** The shortest latency rises by 1 ms in this time, in case the server has moved. */
const LATENCY_DECAY_MS = 3000

/** Steps that hang, as on an unreachable shard, must not hold up the other jobs for long. */
const MIN_STALL_MS = 1000
const MAX_STALL_MS = 10_000

/** More than a step has requests. Steps that begin together also end together, after that many. */
const STALL_ROUND_TRIPS = 8

/** Far more than the connections of one pool normally differ. */
const MIN_OVERTAKEN_MS = 250

/** How long reads take. */
interface Latency {
  /** Stands for the distance to the server, because load lengthens the other reads. */
  readonly shortestMs: number
  readonly latestMs: number
  readonly localMeasuredAt: number
}

type Admit = (end: () => void) => void

/** In a random order, replicas claim different jobs instead of racing for the same one. */
export function takeRandom<T>(items: T[], random: Random): T {
  return items.splice(Math.floor(random.fraction() * items.length), 1)[0] as T
}

/** Limits the steps in progress and per turn of the event loop, as schedules often share a tick. */
export class Pacer {
  readonly #runtime: Runtime
  readonly #controls: ControlsWatcher
  readonly #urgent: Admit[] = []
  readonly #others: Admit[] = []
  readonly #steps = new Set<() => void>()
  #latency: Latency | undefined
  /** Of the reads that have ended, the one that was sent last. */
  #newestRead: { readonly localSentAt: number; readonly ms: number } | undefined
  /** The steps beyond `MAX_STEPS` that make up for the distance to the server. */
  #distanceSteps = 0
  #localResizedAt: number | undefined
  #turn: Timer | undefined
  #stall: Timer | undefined

  constructor(runtime: Runtime, controls: ControlsWatcher) {
    this.#runtime = runtime
    this.#controls = controls
  }

  /** Resolves in a later turn, to an idempotent function that makes room for another step. */
  turn(isUrgent: boolean): Promise<() => void> {
    return new Promise((resolve) => {
      const queue = isUrgent ? this.#urgent : this.#others
      queue.push(resolve)
      this.#schedule()
    })
  }

  /** Notes a read that has just ended. If it went to a slow shard, its step stops counting. */
  measure(localSentAt: number, endStep?: () => void): void {
    const now = this.#runtime.clock.now()
    const latestMs = now - localSentAt
    const newest = this.#newestRead
    if (newest === undefined || localSentAt >= newest.localSentAt) {
      this.#newestRead = { localSentAt, ms: latestMs }
    } else if (latestMs > MIN_OVERTAKEN_MS + STALL_ROUND_TRIPS * newest.ms) {
      // A later read was much faster. On a saturated server, it would have waited in the same queue.
      endStep?.()
      return
    }
    const shortestMs = Math.min(latestMs, this.#shortestLatencyAt(now) ?? latestMs)
    this.#latency = { shortestMs, latestMs, localMeasuredAt: now }
    // The first reads include the time to connect, which says nothing about the distance.
    this.#localResizedAt ??= now
    // Only a read that was sent after a change of the limit shows the effect of that change.
    if (localSentAt >= this.#localResizedAt) this.#resize(this.#latency)
    this.#cancelStall()
    this.#schedule()
  }

  #shortestLatencyAt(now: number): number | undefined {
    if (this.#latency === undefined) return undefined
    return this.#latency.shortestMs + (now - this.#latency.localMeasuredAt) / LATENCY_DECAY_MS
  }

  /**
   * Allows for the steps that are in transit, but not for those that wait in a queue. Distant and
   * saturated servers are both slow, but only a saturated one gets slower as the limit rises.
   */
  #resize({ shortestMs, latestMs, localMeasuredAt }: Latency): void {
    const transitShare = latestMs > 0 ? shortestMs / latestMs : 0
    const inTransit = (MAX_STEPS + this.#distanceSteps) * transitShare
    this.#distanceSteps = Math.floor(Math.min(inTransit, STEPS_PER_LATENCY_MS * shortestMs))
    this.#localResizedAt = localMeasuredAt
  }

  /** A large record of controls has to be shared by at least as many claims as it has entries. */
  get #room(): number {
    return MAX_STEPS + this.#distanceSteps + 2 * this.#controls.entries - this.#steps.size
  }

  /** A dead shard leaves the other reads fast, whereas a saturated server slows them all. */
  get #stallMs(): number {
    if (this.#latency === undefined) return MAX_STALL_MS
    const stepMs = STALL_ROUND_TRIPS * this.#latency.latestMs
    return Math.min(Math.max(stepMs, MIN_STALL_MS), MAX_STALL_MS)
  }

  #schedule(): void {
    if (this.#turn !== undefined || this.#urgent.length + this.#others.length === 0) return
    const { clock } = this.#runtime
    if (this.#room > 0) {
      this.#cancelStall()
      this.#turn = clock.setTimer(() => this.#admit(), 0, true)
    } else {
      this.#stall ??= startTimeout(clock, () => this.#ignoreStalled(), this.#stallMs)
    }
  }

  #cancelStall(): void {
    this.#stall?.cancel()
    this.#stall = undefined
  }

  #ignoreStalled(): void {
    this.#steps.clear()
    this.#schedule()
  }

  #admit(): void {
    this.#turn = undefined
    const waiting = this.#urgent.length > 0 ? this.#urgent : this.#others
    const count = Math.min(STEPS_PER_TURN, this.#room, waiting.length)
    // A few jobs keep the order in which they were scheduled.
    const keepsOrder = count === waiting.length
    for (let index = 0; index < count; index++) {
      const admit = keepsOrder ? waiting.shift() : takeRandom(waiting, this.#runtime.random)
      admit?.(this.#beginStep())
    }
    this.#schedule()
  }

  /** Returns the function that ends the step. */
  #beginStep(): () => void {
    const end = (): void => {
      const wasCounted = this.#steps.delete(end)
      if (!wasCounted) return
      this.#cancelStall()
      this.#schedule()
    }
    this.#steps.add(end)
    return end
  }
}

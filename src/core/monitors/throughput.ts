import type { Engine, Kind } from '../contract/engine.ts'
import { DEFAULT_HANDOVER_MS } from '../options/options.ts'

/** Whether a call uses `handover`, or `undefined` if that option cannot apply to it. */
export type HandoverUse = boolean | undefined

const MIN_RELEASES = 3
const MIN_LOCAL_WAITERS = 3
/** Handover gains little unless a release takes this share of a hold. A poll adds to the handoff. */
const MIN_SHARE = { notified: 1 / 4, polled: 1 / 12 }
const REDUCE_LOAD = 'Shorten the work, split the lock, or make fewer calls'
const RAISE_CAPACITY =
  'Raise capacity if the resource allows it, shorten the work, or make fewer calls'
const RATE_LIMIT =
  'minHoldMs limits the rate: make fewer calls, or lower minHoldMs if the resource allows it'
const CHECK_HANDOVER = 'check that every process enables handover, with one label for all its calls'

/** What this process has measured of a contended lock, and the remedy that follows from it. */
export class Throughput {
  calls = 0
  grants = 0
  readonly #kind: Kind
  readonly #engine: Engine
  #since: number
  #totals = { releases: 0, minHolds: 0, heldMs: 0, handoffMs: 0, avoidableMs: 0 }

  constructor(since: number, kind: Kind, engine: Engine) {
    this.#since = since
    this.#kind = kind
    this.#engine = engine
  }

  get isKnown(): boolean {
    return this.#totals.releases >= MIN_RELEASES
  }

  /** A handoff usually ends in another process, so it is estimated from the release. */
  onReleased(workMs: number, minHoldMs: number, releaseMs: number, mayHandOver: boolean): void {
    const totals = this.#totals
    const handoffMs = releaseMs + (this.#engine.pollingFallback?.()?.intervalMs ?? 0) / 2
    totals.releases += 1
    if (minHoldMs > workMs) totals.minHolds += 1
    totals.heldMs += Math.max(workMs, minHoldMs)
    totals.handoffMs += handoffMs
    if (mayHandOver) totals.avoidableMs += handoffMs
  }

  /** Halves the weight of the past, so that the figures follow the load. */
  decay(now: number): void {
    const totals = this.#totals
    if (totals.releases < 2 * MIN_RELEASES) return
    this.#since = (this.#since + now) / 2
    this.calls /= 2
    this.grants /= 2
    for (const key of Object.keys(totals) as (keyof typeof totals)[]) totals[key] /= 2
  }

  describe(now: number): string {
    const { releases, heldMs } = this.#totals
    const rate = (count: number): number => round((count * 1000) / Math.max(1, now - this.#since))
    const hold = this.isKnown ? `, each held for ${round(heldMs / releases)} ms` : ''
    return `this process makes ${rate(this.calls)} calls a second and gets ${rate(this.grants)} grants${hold}`
  }

  advise(handover: HandoverUse, waiting: number): string {
    const { releases, minHolds, heldMs } = this.#totals
    if (minHolds > releases / 2) return RATE_LIMIT
    if (handover) return `${REDUCE_LOAD}, and ${CHECK_HANDOVER}`
    const polling = this.#engine.pollingFallback?.()
    const isNotified = this.#engine.guarantees.push && polling === undefined
    const applies = handover === false && waiting >= MIN_LOCAL_WAITERS
    const general = this.#kind === 'semaphore' ? RAISE_CAPACITY : REDUCE_LOAD
    const advice = (applies && this.#adviseHandover(isNotified)) || general
    if (!polling || polling.intervalMs / 2 < (heldMs / releases) * MIN_SHARE.polled) return advice
    return `${advice}. Waiters also poll every ${polling.intervalMs} ms: ${polling.remedy}`
  }

  /** Names handover only if the load may fit without the handoffs that it avoids. */
  #adviseHandover(isNotified: boolean): string | undefined {
    const { releases, heldMs, handoffMs, avoidableMs } = this.#totals
    const totalMs = heldMs + handoffMs
    const minShare = isNotified ? MIN_SHARE.notified : MIN_SHARE.polled
    const gains = heldMs / releases <= DEFAULT_HANDOVER_MS / 2 && avoidableMs >= heldMs * minShare
    const fits = this.calls * (totalMs - avoidableMs) < this.grants * totalMs
    // On an engine that polls, a long queue itself slows the releases and the holders' processes.
    // Handover shortens that queue, so these figures cannot show that the load would not fit.
    const helps = isNotified ? gains && fits : gains || avoidableMs > heldMs
    if (!helps) return undefined
    const outlastsTurn = heldMs / releases >= DEFAULT_HANDOVER_MS
    const caveat = outlastsTurn ? '. If the holds stay this long, raise handover.withinMs too' : ''
    return `Each handoff takes ${round(handoffMs / releases)} ms more, so set handover: true in the options of mutex(). Every process must enable it${caveat}`
  }
}

function round(value: number): number {
  return Number(value.toPrecision(3))
}

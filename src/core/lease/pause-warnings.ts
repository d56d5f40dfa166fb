import type { Clock } from '../contract/clock.ts'
import type { Recovery } from '../contract/engine.ts'
import { recoveryFinding } from '../contract/recovery.ts'
import type { Warn } from '../options/option-names.ts'

/** Warns once for each recovery pause, when it first delays or refuses a call. */
export class PauseWarnings {
  readonly #clock: Clock
  readonly #warn: Warn
  /** By scope, because the long pause of one lock must not hide a later one of the server. */
  readonly #endsAt = new Map<Recovery['scope'], number>()

  constructor(clock: Clock, warn: Warn) {
    this.#clock = clock
    this.#warn = warn
  }

  onDelay(lock: string, recovery: Recovery): void {
    const now = this.#clock.now()
    const endsAt = this.#endsAt.get(recovery.scope) ?? Number.NEGATIVE_INFINITY
    this.#endsAt.set(recovery.scope, Math.max(endsAt, now + recovery.remainingMs))
    if (now < endsAt) return
    const finding = recoveryFinding(recovery)
    this.#warn({ ...finding, seen: `Lock ${JSON.stringify(lock)} is paused. ${finding.seen}` })
  }

  /** After a pause was ended early, the next one is new. */
  reset(): void {
    this.#endsAt.clear()
  }
}

import type { Recovery } from '../contract/engine.ts'
import { recoveryFinding } from '../contract/recovery.ts'
import type { MonitorHost } from './host.ts'

/** Calls with other TTLs report other ends. Later, another process may have ended the pause. */
const QUIET_MS = 10_000

/** How much the reported ends of one pause differ, because replies take time. */
const SAME_END_MS = 1000

/** Tells one recovery pause from the next, and warns when each first delays or refuses a call. */
export class PauseMonitor {
  readonly #host: MonitorHost
  /** By scope, because the long pause of one lock must not hide a later one of the server. */
  readonly #latest = new Map<Recovery['scope'], { endsAt: number; quietUntil: number }>()

  constructor(host: MonitorHost) {
    this.#host = host
  }

  onDelay(lock: string, recovery: Recovery): void {
    const now = this.#host.clock.now()
    const endsAt = now + recovery.remainingMs
    const latest = this.#latest.get(recovery.scope)
    const quietUntil = Math.max(latest?.quietUntil ?? now, Math.min(endsAt, now + QUIET_MS))
    this.#latest.set(recovery.scope, { endsAt, quietUntil })
    if (latest && (now < latest.quietUntil || Math.abs(endsAt - latest.endsAt) < SAME_END_MS))
      return
    const finding = recoveryFinding(recovery)
    this.#host.warn({
      ...finding,
      code: 'recovering',
      seen: `Lock ${JSON.stringify(lock)} cannot be granted yet. ${finding.seen}`,
      advice: `${finding.advice} With timeoutMs: 0, tryRun gives up instead of waiting.`,
    })
  }

  /** After a pause was ended early, the next one is new. */
  reset(): void {
    this.#latest.clear()
  }
}

import type { Clock } from '../contract/clock.ts'
import type { EngineError, LeaseLostError } from '../contract/errors.ts'
import type { LeaseObserver } from '../lease/host.ts'
import type { Lease } from '../lease/lease.ts'
import type { Events } from './events.ts'
import type { AcquireTrace, HoldTrace, Traces } from './traces.ts'

interface ReportHost {
  readonly clock: Clock
  readonly engine: { readonly name: string }
  readonly events: Events
  readonly traces: Pick<Traces, 'hold'>
}

/** Counts the leases that are held or being released, and reports them as events and traces. */
export class ActiveLeases implements LeaseObserver<Lease> {
  readonly #host: ReportHost
  readonly #traces = new WeakMap<Lease, HoldTrace>()
  #count = 0
  readonly #onIdle: (() => void)[] = []

  constructor(host: ReportHost) {
    this.#host = host
  }

  get hasListeners(): boolean {
    const { events } = this.#host
    return (['lost', 'jeopardy', 'secured'] as const).some((event) => events.hasListeners(event))
  }

  /** Resolves when no lease is held or being released. */
  async whenIdle(): Promise<void> {
    if (this.#count === 0) return
    await new Promise<void>((resolve) => {
      this.#onIdle.push(resolve)
    })
  }

  onStart(): void {
    this.#count += 1
  }

  onGranted(lease: Lease, calledAt: number, acquire: AcquireTrace | undefined): void {
    const { clock, engine, events, traces } = this.#host
    if (traces.hold.watched) {
      const trace = { engine: engine.name, lease, acquire }
      this.#traces.set(lease, trace)
      traces.hold.begin(trace, () => undefined)
    }
    if (!events.hasListeners('granted')) return
    events.emit('granted', { lease, waitedMs: clock.now() - calledAt })
  }

  onJeopardy(lease: Lease, remainingMs: number, error: EngineError): void {
    this.#host.events.emit('jeopardy', { lease, remainingMs, error })
  }

  onSecured(lease: Lease): void {
    this.#host.events.emit('secured', { lease })
  }

  onReleased(lease: Lease): void {
    const { events } = this.#host
    if (events.hasListeners('released')) {
      events.emit('released', { lease, heldMs: this.#heldMs(lease) })
    }
    this.onEnd(lease)
  }

  onLost(lease: Lease, error: LeaseLostError): void {
    this.onEnd(lease, error)
    this.#host.events.emit('lost', { lease, error })
  }

  onEnd(lease?: Lease, error?: unknown): void {
    const trace = lease && this.#traces.get(lease)
    if (trace !== undefined) {
      trace.heldMs = this.#heldMs(trace.lease)
      if (error !== undefined) trace.error = error
      this.#host.traces.hold.end(trace)
    }
    if (--this.#count > 0) return
    while (this.#onIdle.length > 0) this.#onIdle.pop()?.()
  }

  #heldMs({ keepAlive }: Lease): number {
    return this.#host.clock.now() - keepAlive.grantedAt
  }
}

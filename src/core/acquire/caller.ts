import type { Absent, QueueEntry } from '../contract/engine.ts'
import type { Grant } from '../lease/grant.ts'
import type { Keeping } from '../lease/keep-alive.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import type { AcquireTrace } from '../lease/traces.ts'

/** How a place is asked for. */
export interface Request {
  readonly place: QueueEntry
  readonly keeping: Keeping
  /** `Infinity` waits for ever, 0 tries once. */
  readonly timeoutMs: number
  readonly signal: AbortSignal | undefined
  /** Whether to go on waiting while the engine is away. */
  readonly throughOutages?: boolean
  /** What is made of the grant: a lease unless told otherwise. */
  readonly make?: typeof Lease
  /** Where in the line to join, instead of at its end: smaller tickets stand in front. */
  readonly ticket?: number
  /** Told when the engine says that the place stands in the line. A grant at once is not told. */
  readonly joined?: () => void
}

/** Settles the promise that the user's call returned. */
interface Answer {
  readonly resolve: (answer: Lease | Absent) => void
  readonly reject: (reason: Error) => void
}

/** One call that wants a lease, and gets one answer. */
export class Caller {
  readonly request: Request
  readonly startedAt: number
  /** When the time to wait is over. */
  readonly deadline: number
  /** What watchers outside see of the call; absent while nobody watches. */
  readonly trace: AcquireTrace | undefined
  /** Work that holds a lock asks for this one to get done. */
  readonly working: boolean
  readonly #core: Runtime
  readonly #answer: Answer
  #lease: Lease | undefined

  constructor(core: Runtime, request: Request, answer: Answer, trace: AcquireTrace | undefined) {
    this.#core = core
    this.request = request
    this.#answer = answer
    this.trace = trace
    this.working = core.reentry.working
    this.startedAt = core.clock.now()
    const { timeoutMs } = request
    this.deadline = timeoutMs > 0 ? this.startedAt + timeoutMs : Number.POSITIVE_INFINITY
  }

  get renews(): boolean {
    return this.request.keeping.renew
  }

  get releasing(): Promise<unknown> | undefined {
    return this.#lease?.keepAlive.releasing
  }

  hasReturned(): boolean {
    return this.#lease?.returned === true
  }

  /** The lock is this call's. */
  granted(grant: Grant): void {
    const core = this.#core
    const { make = Lease, keeping } = this.request
    const lease = new make(core, grant, keeping)
    this.#lease = lease
    const { events } = core
    const waitedMs = events.heard('granted') ? core.clock.now() - this.startedAt : undefined
    this.#tell({ result: lease })
    this.#answer.resolve(lease)
    lease.begin(this.trace)
    if (waitedMs !== undefined) events.emit('granted', { lease, waitedMs })
  }

  /** The lock is taken, and the call was not to wait. */
  absent(standing: Absent): void {
    this.#tell({ result: null })
    this.#answer.resolve(standing)
  }

  fail(error: Error): void {
    this.#tell({ error })
    this.#answer.reject(error)
  }

  /** Watchers hear of the end before the caller does. */
  #tell(outcome: Pick<AcquireTrace, 'result' | 'error'>): void {
    const { trace } = this
    if (trace === undefined) return
    const core = this.#core
    trace.waitedMs = core.clock.now() - this.startedAt
    core.traces.acquire.end(Object.assign(trace, outcome))
  }
}

/** Makes the caller of a request, and hands it to `start` unless the request is over already. */
export function call(
  core: Runtime,
  request: Request,
  start: (caller: Caller) => void,
): Promise<Lease | Absent> {
  return new Promise((resolve, reject) => {
    const { acquire } = core.traces
    const trace = acquire.watched ? traceOf(core, request) : undefined
    const caller = new Caller(core, request, { resolve, reject }, trace)
    const begin = (): Error | undefined => {
      const { place, signal } = request
      if (signal?.aborted) return signal.reason as Error
      const refusal = core.closingError(place.name)
      if (refusal === undefined) start(caller)
      return refusal
    }
    const refused = trace === undefined ? begin() : acquire.begin(trace, begin)
    // Watchers hear of a beginning before they hear of its end.
    if (refused !== undefined) caller.fail(refused)
  })
}

function traceOf(core: Runtime, { place, timeoutMs }: Request): AcquireTrace {
  const { name, shape, permits, identity } = place
  return { engine: core.engine.name, name, kind: shape.kind, permits, identity, timeoutMs }
}

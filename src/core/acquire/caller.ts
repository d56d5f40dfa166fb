import { type HeldLease, withWaitInfo } from '../contract/deadlock.ts'
import type { Absent, Occupant, QueueEntry, Recovery } from '../contract/engine.ts'
import type { NestedWait } from '../deadlock/monitor.ts'
import type { Grant } from '../lease/grant.ts'
import type { HoldPolicy } from '../lease/keep-alive.ts'
import { Lease } from '../lease/lease.ts'
import type { Runtime } from '../lease/runtime.ts'
import type { AcquireTrace } from '../lease/traces.ts'
import type { LeaseSettings } from '../options/options.ts'

export interface AcquireRequest {
  readonly entry: QueueEntry
  readonly policy: HoldPolicy & Pick<LeaseSettings, 'onDeadlock'>
  /** `Infinity` waits forever; 0 tries once. */
  readonly timeoutMs: number
  /** The caller's own timeout, for errors, if `timeoutMs` is only what remains of it. */
  readonly totalTimeoutMs?: number
  readonly signal: AbortSignal | undefined
  /** Whether to keep waiting while the engine is unreachable. */
  readonly throughOutages?: boolean
  /** The class to instantiate for the grant. Default: `Lease`. */
  readonly leaseClass?: typeof Lease
  /** Joins at this position instead of the back of the queue. Smaller tickets go first. */
  readonly ticket?: number
  /** Called once the entry is waiting in the queue. An immediate grant skips it. */
  readonly onQueued?: () => void
  /** Receives the acquisition, for calls that wait on this one and have their own timeouts. */
  readonly onStart?: (acquisition: { timeoutError(timeoutMs: number): Error }) => void
  /** The leases that a pending `all` has acquired so far. */
  readonly acquired?: readonly Lease[]
  /** Whether the entry may get a new identity before it queues. */
  readonly anyIdentity?: boolean
  /** Lets the call continue if a graceful shutdown begins, like a call of running work. */
  readonly outlastsDrain?: boolean
}

interface Resolvers {
  readonly resolve: (result: Lease | Absent) => void
  readonly reject: (reason: Error) => void
}

/** One call for a lease. Turns the outcome into a settled promise, a trace and events. */
export class Caller {
  readonly request: AcquireRequest
  readonly startedAt: number
  readonly deadline: number
  /** Set only while tracing has subscribers. */
  readonly trace: AcquireTrace | undefined
  /** See `Participant.inCriticalSection`. */
  readonly inCriticalSection: boolean
  /** The leases that the task holds while it waits, if it has any and may wait. */
  readonly holds: readonly HeldLease[] | undefined
  readonly #runtime: Runtime
  readonly #resolvers: Resolvers
  readonly #enclosing: readonly Lease[] | undefined
  /** Set if the call exceeds `maxPendingCalls`. */
  readonly overload: Error | undefined
  readonly #isNested: boolean
  #lease: Lease | undefined

  constructor(
    runtime: Runtime,
    request: AcquireRequest,
    resolvers: Resolvers,
    trace: AcquireTrace | undefined,
  ) {
    this.#runtime = runtime
    this.request = request
    this.#resolvers = resolvers
    this.trace = trace
    const enclosing = runtime.reentry.leases
    this.inCriticalSection =
      request.outlastsDrain === true ||
      (enclosing !== undefined && runtime.reentry.inCriticalSection)
    this.startedAt = runtime.clock.now()
    const { timeoutMs, acquired } = request
    this.deadline = timeoutMs > 0 ? this.startedAt + timeoutMs : Number.POSITIVE_INFINITY
    this.#isNested = enclosing !== undefined || Boolean(acquired?.length)
    this.overload = runtime.admission.onCallStart(request.entry.name, this.#isNested)
    if (timeoutMs === 0) return
    this.holds = acquired?.length
      ? acquired.concat(enclosing ?? [])
      : (enclosing ?? runtime.inheritedHolds)
    if (enclosing === undefined) return
    this.#enclosing = enclosing
    for (const { keepAlive } of enclosing) keepAlive.nestedCalls += 1
  }

  /** Whether a call that was started under this caller's lease is still pending. */
  get hasNestedCalls(): boolean {
    return (this.#lease as Lease).keepAlive.nestedCalls > 0
  }

  /** The owner info, extended by `holds`. */
  describeWait(): string {
    return withWaitInfo(this.request.entry.about, this.holds ?? [], this.#rejects)
  }

  /** Has the call checked for deadlocks until it settles. `holds` must be set. */
  watch(publish: NestedWait['publish'], reject: NestedWait['reject']): void {
    const holds = this.holds as readonly HeldLease[]
    const wait = { holds, rejects: this.#rejects, deadline: this.deadline, publish, reject }
    this.#runtime.deadlocks.watch(this, wait, this.startedAt)
  }

  get #rejects(): boolean {
    return this.request.policy.onDeadlock === 'reject'
  }

  get renews(): boolean {
    return this.request.policy.renew
  }

  get releasing(): Promise<unknown> | undefined {
    return this.#lease?.keepAlive.releasing
  }

  isRelinquished(): boolean {
    return this.#lease?.keepAlive.isRelinquished === true
  }

  onGranted(grant: Grant): void {
    const runtime = this.#runtime
    const { leaseClass = Lease, policy } = this.request
    const lease = new leaseClass(runtime, grant, policy)
    this.#lease = lease
    const { clock, events } = runtime
    const waitedMs = events.hasListeners('granted') ? clock.now() - this.startedAt : undefined
    this.#end({ result: lease })
    this.#resolvers.resolve(lease)
    lease.keepAlive.beginTrace(this.trace)
    if (waitedMs !== undefined) events.emit('granted', { lease, waitedMs })
  }

  /** The lock is unavailable and the call does not wait. */
  onUnavailable(status: Absent): void {
    this.#end({ result: null })
    this.#resolvers.resolve(status)
  }

  onRecovery(recovery: Recovery): void {
    const { events, traces } = this.#runtime
    const { name, identity } = this.request.entry
    if (this.trace !== undefined) {
      this.trace.recovery = recovery
      traces.recovering(this.trace)
    }
    events.emit('recovering', { name, identity, ...recovery })
  }

  fail(error: Error): void {
    this.#end({ error })
    this.#resolvers.reject(error)
  }

  #end(outcome: Pick<AcquireTrace, 'result' | 'error'>): void {
    this.#runtime.admission.onCallEnd(this.#isNested)
    if (this.holds !== undefined) {
      this.#runtime.deadlocks.unwatch(this)
      for (const { keepAlive } of this.#enclosing ?? []) keepAlive.nestedCalls -= 1
    }
    const { trace } = this
    if (trace === undefined) return
    const runtime = this.#runtime
    trace.waitedMs = runtime.clock.now() - this.startedAt
    runtime.traces.acquire.end(Object.assign(trace, outcome))
  }
}

/** Passes a new `Caller` to `start`, unless the request is aborted or the Holdfast refuses it. */
export function startCall(
  runtime: Runtime,
  request: AcquireRequest,
  start: (caller: Caller) => void,
): Promise<Lease | Absent> {
  return new Promise((resolve, reject) => {
    const { acquire } = runtime.traces
    const trace = acquire.watched ? createTrace(runtime, request) : undefined
    const caller = new Caller(runtime, request, { resolve, reject }, trace)
    const begin = (): Error | undefined => {
      const { entry, signal } = request
      if (signal?.aborted) return signal.reason as Error
      const refusal = runtime.closingError(entry.name) ?? caller.overload
      if (refusal === undefined) start(caller)
      return refusal
    }
    const error = trace === undefined ? begin() : acquire.begin(trace, begin)
    // Fail only after `begin` has returned, so that subscribers see the start before the end.
    if (error !== undefined) caller.fail(error)
  })
}

function createTrace(runtime: Runtime, { entry, timeoutMs }: AcquireRequest): AcquireTrace {
  const { name, shape, permits, identity } = entry
  return { engine: runtime.engine.name, name, kind: shape.kind, permits, identity, timeoutMs }
}

/** Reports a new queue position to tracing and to event listeners. */
export function reportWaiting(
  { events, traces }: Runtime,
  { name, identity, shape, permits }: QueueEntry,
  trace: AcquireTrace | undefined,
  ahead: number,
  occupant: Occupant | undefined,
): void {
  if (trace !== undefined) {
    trace.joinedAhead ??= ahead
    trace.ahead = ahead
    traces.waiting(trace)
  }
  if (!events.hasListeners('waiting')) return
  events.emit('waiting', { name, identity, kind: shape.kind, permits, ahead, occupant })
}

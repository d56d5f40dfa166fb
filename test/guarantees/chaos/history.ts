import { existsSync, readFileSync } from 'node:fs'
import type { AssumptionName } from './assumptions.ts'
import type { Deployment, Plan } from './plan.ts'

/** Milliseconds on the monotonic clock, which all processes of a machine share. */
export const now = (): number => Number(process.hrtime.bigint()) / 1e6

export interface Span {
  readonly from: number
  readonly to: number
}

/** One call of the public API. It has no end if its process was killed or its work hung. */
export interface Operation<Input = unknown, Output = unknown> {
  readonly id: string
  readonly process: string
  readonly workload: string
  readonly call: string
  readonly lock: string
  readonly input: Input
  readonly invokedAt: number
  queuedAt?: number
  hungAt?: number
  endedAt?: number
  output?: Output
  /** Why the call was not granted: `held` or `recovering`. */
  refusal?: string
  error?: { readonly code: string; readonly message: string }
}

export interface LeaseTerms {
  readonly ttlMs: number
  readonly permits?: number
  readonly capacity?: number
  readonly renew?: boolean
  readonly maxHoldMs?: number
  /** The token can be older than the call, as after a handover or for an owned lock. */
  readonly reusesGrant?: boolean
  /** Leases of one owner may have the same token. */
  readonly owner?: string
  readonly isFifo?: boolean
  /** Set for a mutex with so many callers that it is handed over by default. */
  readonly mayFallBehind?: boolean
}

/** A lease as its holder saw it: it was certainly valid from `from` until `to`. */
export interface Lease extends LeaseTerms {
  readonly operation: Operation
  readonly lock: string
  readonly fence: number
  readonly from: number
  to: number
  loss?: { readonly at: number; readonly reason: string; readonly isSignalled: boolean }
  /** Once it is lost: the most time that its holder saw it have left, if the lease reports that. */
  mostRemainingMs?: number | undefined
}

/** Anything else that a process recorded. */
export interface Note<Data = unknown> {
  readonly type: string
  readonly at: number
  readonly process: string
  readonly workload?: string
  readonly data: Data
}

export interface Process {
  readonly id: string
  readonly pid: number
  readonly deployment: Deployment
  readonly startedAt: number
  stoppingAt?: number
  endedAt?: number
  /** The exit code or signal. */
  status?: string
  end?: 'closed' | 'killed' | 'crashed' | 'hung'
}

export interface Injection extends Span {
  readonly fault: string
  readonly isRoutine: boolean
  /** Whether it can stop a server, change its role or move its data. */
  readonly isServerEvent: boolean
  /** Set if only this process was affected. */
  readonly process?: string
  /** Set if it could not be completed, usually because of another fault. */
  readonly error?: string
}

/** The calls that a fault can affect. Each member narrows it. */
export interface Reach {
  readonly process?: string
  readonly lock?: string
  /** Only leases and minimum holds that outlast every recovery pause. */
  readonly onlyLongLeases?: true
}

export const EVERY_CALL: Reach = {}

/** A period in which a fault could fail calls or end leases, including the time to reconnect. */
export type Impact = Span & Reach

/** A period in which a fault broke an assumption, for one lock or for all. */
export interface Breach extends Span {
  readonly assumption: AssumptionName
  readonly lock?: string
}

/** The wait for progress after a round of faults. */
export interface Recovery extends Span {
  readonly limitMs: number
  readonly stuck: readonly { readonly process: string; readonly workload: string }[]
}

export interface Measurement {
  readonly what: string
  readonly value: number
  readonly limit: number
  readonly process?: string
}

export interface History {
  readonly plan: Plan
  readonly epochMs: number
  readonly processes: readonly Process[]
  readonly operations: readonly Operation[]
  /** In the order in which they started. */
  readonly leases: readonly Lease[]
  readonly notes: readonly Note[]
  readonly injections: readonly Injection[]
  readonly impacts: readonly Impact[]
  readonly breaches: readonly Breach[]
  /** Times after a server had stopped, and before its successor began a recovery pause. */
  readonly pauses: readonly number[]
  readonly recoveries: readonly Recovery[]
  readonly measurements: readonly (Measurement & { readonly at: number })[]
  /** Periods in which the machine did not run a process, or a fault had stopped it. */
  readonly stalls: readonly (Span & { readonly process?: string })[]
  /** What should not be on the servers or in their logs after the run. */
  readonly residue: readonly string[]
}

/** One line of a process's log. */
export type Event = { readonly at: number } & (
  | ({ type: 'invoke' } & Pick<Operation, 'id' | 'workload' | 'call' | 'lock' | 'input'>)
  | { type: 'queued' | 'hung'; id: string }
  | ({ type: 'end'; id: string } & Pick<Operation, 'output' | 'refusal' | 'error'>)
  | { type: 'granted'; id: string; lock: string; fence: number; terms: LeaseTerms }
  | { type: 'held'; id: string }
  | {
      type: 'lost'
      id: string
      reason: string
      isSignalled: boolean
      mostRemainingMs?: number | undefined
    }
  | { type: 'stall'; from: number }
  | { type: 'note'; note: Pick<Note, 'type' | 'workload' | 'data'> }
)

type Logged = Pick<History, 'operations' | 'leases' | 'notes' | 'stalls'>

export function readLogs(folder: string, processes: readonly string[]): Logged {
  const all = { operations: [], leases: [], notes: [], stalls: [] }
  for (const process of processes) {
    const path = `${folder}/${process}.jsonl`
    // A kill can cut off the last line.
    const lines = existsSync(path) ? readFileSync(path, 'utf8').split('\n').slice(0, -1) : []
    collect(all, process, lines)
  }
  const { operations, leases, notes, stalls }: Logged = all
  return {
    operations: operations.toSorted((a, b) => a.invokedAt - b.invokedAt),
    leases: leases.toSorted((a, b) => a.from - b.from),
    notes: notes.toSorted((a, b) => a.at - b.at),
    stalls,
  }
}

function collect(
  into: { [Key in keyof Logged]: Logged[Key][number][] },
  process: string,
  lines: readonly string[],
): void {
  const byId = new Map<string, { operation: Operation; leases: Lease[] }>()
  for (const line of lines) {
    const event = JSON.parse(line) as Event
    const { at } = event
    if (event.type === 'stall') into.stalls.push({ from: event.from, to: at, process })
    else if (event.type === 'note') into.notes.push({ ...event.note, at, process })
    else if (event.type === 'invoke') {
      const { id, workload, call, lock, input } = event
      const operation = { id, process, workload, call, lock, input, invokedAt: at }
      byId.set(id, { operation, leases: [] })
      into.operations.push(operation)
    } else {
      const { operation, leases } = byId.get(event.id)!
      if (event.type === 'granted') {
        const { lock, fence, terms } = event
        leases.push({ ...terms, operation, lock, fence, from: at, to: at })
        into.leases.push(leases.at(-1)!)
      } else update(operation, leases, event)
    }
  }
}

function update(operation: Operation, leases: readonly Lease[], event: Event): void {
  const { at } = event
  if (event.type === 'queued') operation.queuedAt ??= at
  if (event.type === 'hung') operation.hungAt = at
  if (event.type === 'end') {
    const { output, refusal, error } = event
    Object.assign(operation, { endedAt: at, output, refusal, error })
  }
  // With `all`, an operation has several leases.
  for (const lease of leases.filter(({ loss }) => loss === undefined)) {
    if (event.type === 'held') lease.to = at
    if (event.type === 'lost') {
      lease.loss = { at, reason: event.reason, isSignalled: event.isSignalled }
      lease.mostRemainingMs = event.mostRemainingMs
    }
  }
}

/** Reports each period of over 100 ms in which this process did not run its timers. */
export function watchStalls(report: (stall: Span) => void): Disposable {
  let from = now()
  const timer = setInterval(() => {
    const to = now()
    if (to - from > 150) report({ from, to })
    from = to
  }, 50).unref()
  return { [Symbol.dispose]: () => clearInterval(timer) }
}

import { createRequire } from 'node:module'
import { setTimeout as sleep } from 'node:timers/promises'
import type { Holdfast } from 'holdfast'
import { now } from '../history.ts'
import type { WorkerSettings } from '../plan.ts'
import { Random } from '../random.ts'
import { Call, type Shared } from './call.ts'
import { log, settings } from './log.ts'

interface EntryPoints {
  holdfast: typeof import('holdfast')
  'holdfast/schedule': typeof import('holdfast/schedule')
  'holdfast/postgres': typeof import('holdfast/postgres')
  'holdfast/mysql': typeof import('holdfast/mysql')
}

/** Loads the version of the package that this process was deployed with. */
export function load<Name extends keyof EntryPoints>(name: Name): EntryPoints[Name] {
  return createRequire(`${settings.library}/package.json`)(name) as EntryPoints[Name]
}

/** A dead holder can block a name for its whole TTL, so long leases move on to new names. */
const GENERATION_MS = 12_000

let calls = 0

/** What one workload uses in one process. */
export class Client {
  readonly id: string
  readonly holdfast: Holdfast
  readonly random: Random
  readonly settings: WorkerSettings = settings
  readonly load: typeof load = load
  readonly stopping: AbortSignal
  /** What the process stops before it closes Holdfast, if it was deployed to do so. */
  readonly schedules: { stop(): Promise<void> }[] = []
  readonly #shared: Shared
  /** The calls in flight, by lock name. */
  readonly #pending = new Map<string, Set<Call>>()

  constructor(id: string, holdfast: Holdfast, seed: number, shared: Shared) {
    this.id = id
    this.holdfast = holdfast
    this.random = new Random(seed)
    this.stopping = shared.stopping
    this.#shared = shared
    holdfast.on('waiting', ({ name }) => {
      // The event does not say which call is waiting, unless there is only one.
      const [call, other] = this.#pending.get(name) ?? []
      if (call && !other) log({ type: 'queued', id: call.id })
    })
  }

  /** The true time, even if this process's wall clock is wrong. */
  get wallMs(): number {
    return now() + settings.epochMs
  }

  /** The name that all processes compete for at about this time. */
  lockName(ttlMs: number): string {
    if (ttlMs <= 10_000) return this.id
    const generation = Math.floor(now() / GENERATION_MS) - this.random.pick([0, 0, 1, 1, 2, 3])
    return `${this.id}:${generation}`
  }

  /** Mostly short, but at times long enough to need a renewal or to outlast a recovery pause. */
  workMs(ttlMs: number): number {
    if (ttlMs > 10_000 && this.random.chance(0.25)) return this.random.between(15_000, 30_000)
    const longMs = Math.min(1.5 * ttlMs, 4000)
    return this.random.between(5, this.random.chance(0.06) ? longMs : 150)
  }

  /** Resolves early if the process shuts down, or `signal` aborts. */
  async sleep(ms: number, signal?: AbortSignal): Promise<void> {
    const either = signal ? AbortSignal.any([this.stopping, signal]) : this.stopping
    await sleep(ms, undefined, { signal: either }).catch(() => {})
  }

  /** Repeats `step` in `tasks` concurrent loops until the process shuts down. */
  async repeat(step: () => Promise<unknown>, { tasks = 1, pauseMs = 1000 } = {}): Promise<void> {
    const loop = async (): Promise<void> => {
      while (!this.stopping.aborted) {
        await step()
        await this.sleep(this.random.between(0, pauseMs))
      }
    }
    await Promise.all(Array.from({ length: tasks }, loop))
  }

  /** Records the start of an operation. The caller must end it. */
  begin(call: string, lock: string, input?: unknown): Call {
    const id = `${settings.id}.${++calls}`
    log({ type: 'invoke', id, workload: this.id, call, lock, input })
    return new Call(id, this.id, lock, this.#shared)
  }

  /** Records an operation with its result or error. Never rejects. */
  async call(
    name: string,
    lock: string,
    body: (call: Call) => Promise<unknown>,
    input?: unknown,
  ): Promise<void> {
    const call = this.begin(name, lock, input)
    const pending = this.#pending.get(lock) ?? new Set()
    this.#pending.set(lock, pending.add(call))
    const ended = body(call).then(
      (output) => call.succeed(output),
      (error: unknown) => call.fail(error),
    )
    await Promise.race([ended, call.abandoned])
    pending.delete(call)
    if (pending.size === 0) this.#pending.delete(lock)
  }

  note(type: string, data: unknown): void {
    log({ type: 'note', note: { type, workload: this.id, data } })
  }
}

import type { Clock, Engine, EntryStatus, LockState, QueueEntry, Recovery } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'

const UNUSED = { kind: 'mutex', capacity: 1, holders: [], waiters: [], waiting: 0 } as const

/** A memory store that a test can put into a recovery pause. */
export class RecoveringServer {
  /** The number of `acquire` calls so far. */
  claims = 0
  readonly #clock: Clock
  readonly #store: MemoryStore
  /** When each pause ends, by lock name. The empty name is the whole server. */
  readonly #pauses = new Map<string, number>()

  constructor(clock: Clock) {
    this.#clock = clock
    this.#store = new MemoryStore({ clock })
  }

  /** Pauses one lock, or all of them. */
  pause(ms: number, name = ''): void {
    this.#pauses.set(name, this.#clock.now() + ms)
  }

  engine(): Engine {
    const inner = memory({ clock: this.#clock, store: this.#store })
    return {
      name: inner.name,
      guarantees: { ...inner.guarantees, shared: true },
      acquire: async (claim) => {
        if (claim.isOver?.()) return { state: 'absent' }
        this.claims += 1
        return this.#refusal(claim, claim.wait) ?? (await inner.acquire(claim))
      },
      wait: (entry, signal) => inner.wait(entry, signal),
      renew: async (entries) => {
        const statuses = await inner.renew(entries)
        return entries.map((entry, i) => this.#refusal(entry, true) ?? (statuses[i] as EntryStatus))
      },
      release: async (entry, options) => {
        const endsPause = options?.force && entry.identity === '' && entry.fence === undefined
        return endsPause ? this.#pauses.delete(entry.name) : await inner.release(entry, options)
      },
      inspect: async (name): Promise<LockState | null> => {
        const state = await inner.inspect(name)
        const recovery = this.#pauseOf(name) ?? this.#longest([''])
        return recovery ? { name, ...UNUSED, ...state, recovery } : state
      },
      list: (query) => inner.list(query),
      recovery: async () => this.#longest(['']) ?? this.#longest([...this.#pauses.keys()]) ?? null,
      endRecovery: async () => {
        const wasPaused = this.#longest([...this.#pauses.keys()]) !== undefined
        this.#pauses.clear()
        return wasPaused
      },
      close: () => inner.close(),
    }
  }

  #refusal({ name }: QueueEntry, wait: boolean): EntryStatus | undefined {
    const recovery = this.#pauseOf(name)
    if (recovery === undefined) return undefined
    if (!wait) return { state: 'absent', recovery }
    return { state: 'waiting', ahead: 0, ticket: 1, lookMs: recovery.remainingMs, recovery }
  }

  #pauseOf(name: string): Recovery | undefined {
    return this.#store.inspect(name) === null ? this.#longest(['', name]) : undefined
  }

  #longest(names: readonly string[]): Recovery | undefined {
    const pauses = names.map(
      (name): Recovery => ({
        remainingMs: (this.#pauses.get(name) ?? 0) - this.#clock.now(),
        scope: name === '' ? 'server' : 'lock',
      }),
    )
    return pauses.sort((a, b) => b.remainingMs - a.remainingMs).find((each) => each.remainingMs > 0)
  }
}

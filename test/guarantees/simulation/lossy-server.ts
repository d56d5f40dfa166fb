import type { Clock, Engine, Records } from 'holdfast'
import { MemoryStore, memory } from 'holdfast/memory'

/** A memory store that can restart without its leases, and with none or only older job records. */
export class LossyServer {
  readonly #clock: Clock
  readonly #nowMicros: () => number
  #engine: Engine
  /** The latest write of each record. */
  readonly #writes = new Map<string, Parameters<Records['write']>>()
  #snapshot: Parameters<Records['write']>[] = []
  #pausedUntil = 0

  constructor(clock: Clock, nowMicros: () => number) {
    this.#clock = clock
    this.#nowMicros = nowMicros
    this.#engine = this.#emptyEngine()
  }

  snapshot(): void {
    this.#snapshot = [...this.#writes.values()]
  }

  /** Returns to the snapshot, if any, and grants nothing for `pauseMs`. */
  async restart(pauseMs: number): Promise<void> {
    const engine = this.#emptyEngine()
    for (const [entry, record] of this.#snapshot) {
      await engine.acquire({ ...entry, wait: false })
      const isStored = await engine.records!.write(entry, record)
      if (!isStored) throw new Error(`Could not restore ${entry.name}.`)
      await engine.release(entry)
    }
    this.#engine = engine
    this.#pausedUntil = this.#clock.now() + pauseMs
  }

  /** A connection that outlasts restarts. Schedules never queue, so the pause only refuses. */
  connect(): Engine {
    return {
      name: this.#engine.name,
      guarantees: { ...this.#engine.guarantees, shared: true },
      acquire: async (claim) => {
        const remainingMs = this.#pausedUntil - this.#clock.now()
        if (remainingMs > 0) return { state: 'absent', recovery: { remainingMs, scope: 'server' } }
        return await this.#engine.acquire(claim)
      },
      wait: (entry, signal) => this.#engine.wait(entry, signal),
      renew: (entries) => this.#engine.renew(entries),
      release: (entry, options) => this.#engine.release(entry, options),
      inspect: (name, options) => this.#engine.inspect(name, options),
      list: (query) => this.#engine.list(query),
      records: {
        read: (kind, name) => this.#engine.records!.read(kind, name),
        list: (kind, query) => this.#engine.records!.list(kind, query),
        write: async (entry, record) => {
          const isStored = await this.#engine.records!.write(entry, record)
          if (isStored) this.#writes.set(entry.name, [entry, record])
          return isStored
        },
      },
      close: async () => {},
    }
  }

  #emptyEngine(): Engine {
    return memory({ store: new MemoryStore({ clock: this.#clock, nowMicros: this.#nowMicros }) })
  }
}

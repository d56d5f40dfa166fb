import { forwardSnapshot } from '../core/contract/checkable.ts'
import type { Engine, EntryStatus, Records } from '../core/contract/engine.ts'
import { closedError, type EngineError } from '../core/contract/errors.ts'
import { wrapEngine } from '../core/contract/wrapper.ts'
import { startTimeout } from '../core/timing/timeout.ts'
import type { Capabilities } from './capabilities.ts'

interface LazyOptions extends Capabilities {
  readonly name: string
  /** How long a call waits for the first connection before it is sent anyway. */
  readonly maxWaitMs: number | undefined
  /** The address could be part of a password, until a server has replied there. */
  readonly isAmbiguous?: boolean
  readonly load: () => Promise<Engine>
  readonly onConnect: (engine: Engine) => void
}

/** An engine that loads and connects on first use. After a failure, the next call tries again. */
export function lazyEngine(options: LazyOptions): Engine {
  const lazy = new LazyConnection(options)
  const recordsOf = (engine: Engine): Records => engine.records as Records
  const write: Records['write'] = (entry, record) =>
    lazy.use((engine) => recordsOf(engine).write(entry, record))
  const records: Required<Records> = {
    read: (kind, key) =>
      lazy.use(async (engine) =>
        forwardSnapshot(await recordsOf(engine).read(kind, key), recordsOf(engine), write),
      ),
    write,
    purge: (entry, kind) =>
      lazy.use(async (engine) => (await recordsOf(engine).purge?.(entry, kind)) ?? true),
    purgeReplaced: (entry, kind) =>
      lazy.use(async (engine) => (await recordsOf(engine).purgeReplaced?.(entry, kind)) ?? true),
    list: (kind, query) => lazy.use((engine) => recordsOf(engine).list(kind, query)),
  }
  return wrapEngine(options, {
    get storageLocation() {
      return options.isAmbiguous && !lazy.hasReply ? undefined : lazy.engine?.storageLocation
    },
    records: options.hasRecords ? records : undefined,
    acquire: (claim) =>
      lazy.use<EntryStatus>((engine) =>
        // The caller may have given up while the connection was being established.
        claim.isOver?.() ? Promise.resolve({ state: 'absent' }) : engine.acquire(claim),
      ),
    wait: (entry, signal) => lazy.use((engine) => engine.wait(entry, signal)),
    renew: (entries, onStatus) => lazy.use((engine) => engine.renew(entries, onStatus)),
    release: (entry, how) => lazy.use((engine) => engine.release(entry, how)),
    inspect: (...args) => lazy.use((engine) => engine.inspect(...args)),
    list: (query) => lazy.use((engine) => engine.list(query)),
    currentTicket: () => lazy.engine?.currentTicket?.(),
    pollingFallback: () => lazy.engine?.pollingFallback?.(),
    shardOf: (lock) => lazy.engine?.shardOf?.(lock) ?? '',
    onLoss(listener) {
      lazy.lossListeners.add(listener)
      return () => void lazy.lossListeners.delete(listener)
    },
    checkGuard: (holder) =>
      lazy.use(async (engine) => (await engine.checkGuard?.(holder)) ?? 'unguarded'),
    recovery: () => lazy.use(async (engine) => (await engine.recovery?.()) ?? null),
    endRecovery: () => lazy.use(async (engine) => (await engine.endRecovery?.()) ?? false),
    diagnose: (expected) => lazy.use(async (engine) => (await engine.diagnose?.(expected)) ?? []),
    close: (withinMs) => lazy.close(withinMs),
    enlist: undefined,
  })
}

class LazyConnection {
  engine: Engine | undefined
  hasReply = false
  readonly lossListeners = new Set<(cause: EngineError) => void>()
  readonly #options: LazyOptions
  #loading: Promise<Engine> | undefined
  #connecting: Promise<Engine> | undefined
  #connected: Engine | undefined
  #isClosed = false

  constructor(options: LazyOptions) {
    this.#options = options
  }

  use<T>(call: (engine: Engine) => Promise<T>): Promise<T> {
    if (this.#connected !== undefined) return call(this.#connected)
    if (this.#isClosed) return Promise.reject(closedError())
    this.#connecting ??= this.#connect()
    return this.#connecting.then(call)
  }

  async #connect(): Promise<Engine> {
    try {
      const engine = this.engine ?? (await this.#load())
      if (this.#isClosed) throw closedError()
      await this.#waitFor(engine)
      this.#connected = engine
      return engine
    } catch (error) {
      this.#connecting = undefined
      throw error
    }
  }

  async #load(): Promise<Engine> {
    this.#loading = this.#options.load()
    this.engine = await this.#loading
    this.engine.onLoss?.((cause) => {
      for (const listener of this.lossListeners) listener(cause)
    })
    return this.engine
  }

  #waitFor(engine: Engine): Promise<void> {
    const { clock, maxWaitMs, onConnect } = this.#options
    return new Promise((resolve, reject) => {
      const timer = maxWaitMs === undefined ? undefined : startTimeout(clock, resolve, maxWaitMs)
      Promise.resolve(engine.whenConnected?.())
        .then(() => {
          this.hasReply = true
          onConnect(engine)
        })
        .finally(() => timer?.cancel())
        .then(resolve, reject)
    })
  }

  async close(withinMs: number | undefined): Promise<void> {
    this.#isClosed = true
    const engine = await this.#loading?.catch(() => undefined)
    await engine?.close(withinMs)
  }
}

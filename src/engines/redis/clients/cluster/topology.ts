import type { Timer } from '../../../../core/contract/clock.ts'
import { formatAddress, parseAddress } from '../base/address.ts'
import { type Address, RedisFailure, type Reply, type TransportOptions } from '../base/transport.ts'
import { startIoTimeout } from '../connection/io-timeout.ts'
import { closedFailure, toFailure } from '../protocol/failure.ts'
import { hedgedRequest } from './hedged-request.ts'
import { parseSlots, type SlotMap } from './slot-map.ts'

/** Limits the refresh rate when many commands fail. */
const MIN_REFRESH_INTERVAL_MS = 200

export interface TopologyContext {
  readonly options: TransportOptions
  readonly seeds: () => readonly Address[] | Promise<readonly Address[]>
  /** Maps an announced address to a reachable one. */
  readonly translate: (address: Address) => Address
  readonly querySlots: (node: string, timeoutMs: number) => Promise<Reply>
  /** Called after every successful refresh. */
  readonly onUpdate: () => void
}

/** Loads, caches and refreshes the slot map. */
export class Topology {
  map: SlotMap | undefined
  readonly #context: TopologyContext
  #refreshing: Promise<void> | undefined
  #refreshedAt = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined
  #closed = false

  constructor(context: TopologyContext) {
    this.#context = context
  }

  /** Returns the cached map or fetches the first one. Rejects with `RedisFailure`. */
  async load(timeoutMs: number): Promise<SlotMap> {
    if (this.map) return this.map
    const problem = `no Cluster node returned the slot map within ${timeoutMs} ms`
    await this.#withTimeout(() => this.refresh(), timeoutMs, problem)
    if (this.map) return this.map
    throw closedFailure()
  }

  /** Fetches the map now. Concurrent calls share one fetch. */
  refresh(): Promise<void> {
    this.#refreshing ??= this.#refresh().finally(() => {
      this.#refreshing = undefined
    })
    return this.#refreshing
  }

  /** Refreshes the map in the background, subject to the rate limit. */
  scheduleRefresh(): void {
    if (this.#closed || this.#timer || this.#refreshing) return
    const { clock } = this.#context.options
    const waitMs = Math.max(0, this.#refreshedAt + MIN_REFRESH_INTERVAL_MS - clock.now())
    this.#timer = clock.setTimer(() => {
      this.#timer = undefined
      // If this fails, the next failed command schedules another refresh.
      this.refresh().catch(() => {})
    }, waitMs)
  }

  /** Applies a MOVED reply. Other slots have probably moved too. */
  recordMove(slot: number, owner: string): void {
    this.map?.setOwner(slot, owner)
    this.scheduleRefresh()
  }

  close(): void {
    this.#closed = true
    this.#timer?.cancel()
  }

  async #refresh(): Promise<void> {
    const { options, onUpdate } = this.#context
    this.#refreshedAt = options.clock.now()
    const primaries = shuffled([...(this.map?.primaries ?? [])])
    // Include replicas: if the only primary is down, one of them has taken over.
    const known = new Set([...primaries, ...(this.map?.replicas ?? [])])
    const nodes = [...known].map((name) => () => this.#fetchFromNode(name))
    // Seeds come last because they may need DNS, and a DNS outage must not delay a failover.
    const queries = [...nodes, () => this.#fetchFromSeeds(known)]
    const map = await hedgedRequest(options.clock, queries, (query) => query())
    if (this.#closed) return
    this.map = map
    onUpdate()
  }

  async #fetchFromNode(name: string): Promise<SlotMap> {
    const { options, translate, querySlots } = this.#context
    const reply = await querySlots(name, options.connectTimeoutMs)
    const map = parseSlots(reply, parseAddress(name), translate)
    if (map.primaries.size > 0) return map
    throw new RedisFailure('unavailable', false, `${name} reports no assigned slots`)
  }

  async #fetchFromSeeds(queried: ReadonlySet<string>): Promise<SlotMap> {
    const names = new Set((await this.#resolveSeeds()).map(formatAddress))
    const others = [...names].filter((name) => !queried.has(name))
    const { clock } = this.#context.options
    return await hedgedRequest(clock, others, (name) => this.#fetchFromNode(name))
  }

  /** Needs a timeout, because a lookup that hangs would block every later refresh. */
  async #resolveSeeds(): Promise<readonly Address[]> {
    const { options, seeds } = this.#context
    const problem = `no Cluster host name was resolved within ${options.connectTimeoutMs} ms`
    try {
      return await this.#withTimeout(seeds, options.connectTimeoutMs, problem)
    } catch (error) {
      throw toFailure(error, false)
    }
  }

  async #withTimeout<T>(run: () => T | Promise<T>, timeoutMs: number, problem: string): Promise<T> {
    let timer: Timer | undefined
    const timeout = new Promise<never>((_, reject) => {
      const failure = new RedisFailure('connection', false, problem)
      timer = startIoTimeout(this.#context.options.clock, () => reject(failure), timeoutMs)
    })
    try {
      return await Promise.race([run(), timeout])
    } finally {
      timer?.cancel()
    }
  }
}

function shuffled(names: string[]): string[] {
  return names
    .map((name) => ({ name, order: Math.random() }))
    .sort((a, b) => a.order - b.order)
    .map(({ name }) => name)
}

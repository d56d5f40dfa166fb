import type { Timer } from '../../../../core/contract/clock.ts'
import { type PortOptions, RedisFailure, type Reply } from '../base/port.ts'
import { limit } from '../connection/io-timeout.ts'
import { failureOf } from '../protocol/failure.ts'
import { firstAnswer } from './hedged-request.ts'
import { type Address, addressOf, type ClusterMap, nameOf, readSlots } from './slot-map.ts'

/** Nodes are not asked for the slots more often than this, however many commands fail. */
const LEAST_PAUSE_MS = 200

/** What is needed to learn which node serves which slot. */
export interface TopologyParts {
  readonly options: PortOptions
  /** Where the user's client begins. */
  readonly seeds: () => readonly Address[] | Promise<readonly Address[]>
  /** From the address that a node tells to the one that it is reached at. */
  readonly translate: (address: Address) => Address
  readonly ask: (node: string, timeoutMs: number) => Promise<Reply>
  /** There is a map, the first one or a newer one. */
  readonly learnt: () => void
}

/** Knows which node serves which slot, and asks again when there is reason to doubt it. */
export class Topology {
  map: ClusterMap | undefined
  readonly #parts: TopologyParts
  #asking: Promise<void> | undefined
  #askedAt = Number.NEGATIVE_INFINITY
  #timer: Timer | undefined
  #closed = false

  constructor(parts: TopologyParts) {
    this.#parts = parts
  }

  /** Resolves when there is a map; rejects with `RedisFailure` when there is none in time. */
  async known(timeoutMs: number): Promise<ClusterMap> {
    if (this.map) return this.map
    const { clock } = this.#parts.options
    let timer: Timer | undefined
    const late = new Promise<never>((_, reject) => {
      const problem = `no node of the Cluster said within ${timeoutMs} ms who serves what`
      const failure = new RedisFailure('connection', false, problem)
      timer = limit(clock, () => reject(failure), timeoutMs)
    })
    try {
      await Promise.race([this.refresh(), late])
    } finally {
      timer?.cancel()
    }
    if (this.map) return this.map
    throw new RedisFailure('connection', false, 'the connection was closed by close()')
  }

  /** Asks the nodes now, or joins who asks already. */
  refresh(): Promise<void> {
    this.#asking ??= this.#refresh().finally(() => {
      this.#asking = undefined
    })
    return this.#asking
  }

  /** There is reason to doubt the map. Returns at once. */
  doubt(): void {
    if (this.#closed || this.#timer || this.#asking) return
    const { clock } = this.#parts.options
    const waitMs = Math.max(0, this.#askedAt + LEAST_PAUSE_MS - clock.now())
    this.#timer = clock.setTimer(() => {
      this.#timer = undefined
      // Who doubted was told of a failure already; the next one will doubt again.
      this.refresh().catch(() => {})
    }, waitMs)
  }

  /** A node said who serves a slot now. */
  moved(slot: number, owner: string): void {
    this.map?.moved(slot, owner)
    this.doubt()
  }

  close(): void {
    this.#closed = true
    this.#timer?.cancel()
  }

  async #refresh(): Promise<void> {
    const { options, learnt } = this.#parts
    this.#askedAt = options.clock.now()
    const primaries = shuffled([...(this.map?.primaries ?? [])])
    // Where the only primary is gone, a replica that took over is all there is to ask.
    const known = new Set([...primaries, ...(this.map?.replicas ?? [])])
    const nodes = [...known].map((name) => () => this.#mapBy(name))
    // The seeds may have to be looked up. A failover is followed also while DNS is silent.
    const all = [...nodes, () => this.#mapBySeeds(known)]
    const map = await firstAnswer(options.clock, all, (ask) => ask(), nobodyKnown())
    if (this.#closed) return
    this.map = map
    learnt()
  }

  async #mapBy(name: string): Promise<ClusterMap> {
    const { options, translate, ask } = this.#parts
    const reply = await ask(name, options.connectTimeoutMs)
    const read = readSlots(reply, addressOf(name), translate)
    if (read.primaries.size > 0) return read
    throw new RedisFailure('unavailable', false, `${name} knows no node that serves slots`)
  }

  async #mapBySeeds(asked: ReadonlySet<string>): Promise<ClusterMap> {
    const names = new Set((await this.#seeds()).map(nameOf))
    const others = [...names].filter((name) => !asked.has(name))
    const { clock } = this.#parts.options
    return await firstAnswer(clock, others, (name) => this.#mapBy(name), nobodyKnown())
  }

  /** Ends in any case: until then nobody else asks who serves what. */
  async #seeds(): Promise<readonly Address[]> {
    const { options, seeds } = this.#parts
    const { clock, connectTimeoutMs } = options
    let timer: Timer | undefined
    const late = new Promise<never>((_, reject) => {
      const problem = `no name of the Cluster was looked up within ${connectTimeoutMs} ms`
      const failure = new RedisFailure('connection', false, problem)
      timer = limit(clock, () => reject(failure), connectTimeoutMs)
    })
    try {
      return await Promise.race([seeds(), late])
    } catch (error) {
      throw failureOf(error, false)
    } finally {
      timer?.cancel()
    }
  }
}

function nobodyKnown(): RedisFailure {
  return new RedisFailure('connection', false, 'no node of the Cluster is known')
}

function shuffled(names: string[]): string[] {
  return names
    .map((name) => ({ name, at: Math.random() }))
    .sort((a, b) => a.at - b.at)
    .map(({ name }) => name)
}

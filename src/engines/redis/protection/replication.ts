import { type Clock, sleep } from '../../../core/contract/clock.ts'
import { backoffMs } from '../../../core/timing/backoff.ts'
import { responsiveNow } from '../../../core/timing/timeout.ts'
import { RedisFailure, type Transport } from '../clients/base/transport.ts'
import type { RedisRequests } from '../commands/requests.ts'
import type { ServerState } from './recovery-check.ts'
import { RECORD_TTL_MS } from './spans.ts'

const WAIT_MS = 25
const MAX_POLL_MS = 100

/** Without WAIT, replicas acknowledge once per second. */
export const MIN_REPLICATION_TIMEOUT_MS = 2000

/** A replica with a larger `lag` has missed at least one of those acknowledgements. */
const MAX_LAG_S = 2

/** For how long after its last write a process keeps measuring a lag. It spans a job's minute. */
const WATCH_LAG_MS = 65_000
const WATCH_POLL_MS = 250

/** Some replicas of a primary still acknowledge, but too late for any wait. */
interface Lag {
  /** How many others confirm in time. */
  confirmed: number
  lastWriteAt: number
}

interface Progress {
  readonly confirmed: number
  readonly behind: number
  /** Whether every replica that is behind is loading a snapshot or unresponsive. */
  readonly areStalled: boolean
}

export interface ReplicaWait {
  readonly withinMs: number
  /** Whether to skip replicas that are loading a snapshot, unresponsive or known to lag. */
  readonly skipsStalled: boolean
}

/** Waits for replicas without blocking the connection that all locks share. */
export class Replication {
  readonly #redis: RedisRequests
  readonly #transport: Transport
  readonly #clock: Clock
  readonly #timeoutMs: number
  /** Leases that share a recovery check also share its waits. */
  readonly #waits = new WeakMap<ServerState, Map<ReplicaWait, Promise<number>>>()
  /** The latest WAIT of each server. At most one is in flight, and one queued behind it. */
  readonly #requests = new Map<string, { phase: 'queued' | 'sent'; done: Promise<void> }>()
  /** By replication ID. An entry exists only while `#watchLag` keeps it current. */
  readonly #lags = new Map<string, Lag>()

  constructor(requests: RedisRequests) {
    this.#redis = requests
    this.#transport = requests.transport
    this.#clock = requests.settings.clock
    this.#timeoutMs = requests.settings.commandTimeoutMs
  }

  /**
   * Resolves to the number of replicas that have every write before the recovery check, once all do
   * or the wait ends. The count comes from INFO, which also identifies the server.
   */
  confirm(state: ServerState, wait: ReplicaWait): Promise<number> {
    const waits = this.#waits.get(state) ?? new Map<ReplicaWait, Promise<number>>()
    const confirmed = waits.get(wait) ?? this.#poll(state, wait)
    this.#waits.set(state, waits.set(wait, confirmed))
    return confirmed
  }

  async #poll(state: ServerState, { withinMs, skipsStalled }: ReplicaWait): Promise<number> {
    const lag = skipsStalled ? this.#lags.get(state.replicationId) : undefined
    if (lag) lag.lastWriteAt = this.#clock.now()
    const awaited = Math.min(state.replicas, lag?.confirmed ?? state.replicas)
    const deadline = responsiveNow(this.#clock) + withinMs
    await new Promise<void>((resolve) => {
      const timer = this.#clock.setTimer(resolve, WAIT_MS)
      void this.#requestAcknowledgement(state).then(() => {
        timer.cancel()
        resolve()
      })
    })
    for (let polls = 0; ; polls++) {
      const isLast = responsiveNow(this.#clock) >= deadline
      const { confirmed, areStalled } = progressOf(await this.#readInfo(state), state.offset)
      if (confirmed >= awaited || (skipsStalled && areStalled)) return confirmed
      if (isLast) {
        const showsLag = skipsStalled && withinMs >= MIN_REPLICATION_TIMEOUT_MS
        if (showsLag) void this.#watchLag(state, confirmed)
        return confirmed
      }
      await sleep(this.#clock, backoffMs(polls, WAIT_MS, MAX_POLL_MS))
    }
  }

  /**
   * Exempts the replicas that a full wait has found lagging. It repeats that wait in the background,
   * even between writes, so that the first write after they have caught up awaits them. Never rejects.
   */
  async #watchLag(state: ServerState, confirmed: number): Promise<void> {
    if (this.#lags.has(state.replicationId)) return
    const lag = { confirmed, lastWriteAt: this.#clock.now() }
    this.#lags.set(state.replicationId, lag)
    try {
      while (this.#clock.now() - lag.lastWriteAt < WATCH_LAG_MS) {
        const progress = await this.#probe(state, lag)
        if (progress === undefined) break
        lag.confirmed = progress.confirmed
      }
    } catch {
      // The lag is unknown, so writes wait in full again.
    }
    this.#lags.delete(state.replicationId)
  }

  /** Makes a write. Resolves to its progress only if a replica misses it for a full wait. */
  async #probe(state: ServerState, lag: Lag): Promise<Progress | undefined> {
    await this.#requestAcknowledgement(state)
    const offset = Number(/master_repl_offset:(\d+)/.exec(await this.#readInfo(state))?.[1])
    const deadline = responsiveNow(this.#clock) + MIN_REPLICATION_TIMEOUT_MS
    for (;;) {
      await sleep(this.#clock, WATCH_POLL_MS, undefined, false)
      if (this.#redis.isClosed) return undefined
      const isLast = responsiveNow(this.#clock) >= deadline
      const progress = progressOf(await this.#readInfo(state), offset)
      if (progress.behind === 0) return undefined
      if (isLast) return progress
      // A replica that has caught up is awaited at once, even if another still lags.
      lag.confirmed = Math.max(lag.confirmed, progress.confirmed)
    }
  }

  async #readInfo({ server, replicationId }: ServerState): Promise<string> {
    const routing = { server, timeoutMs: this.#timeoutMs }
    const info = String(await this.#transport.command('info', ['replication'], routing))
    if (info.includes(`master_replid:${replicationId}`)) return info
    throw new RedisFailure('unavailable', true, 'the primary changed during replication')
  }

  /** WAIT only makes replicas acknowledge sooner, so it may fail or be denied. Never rejects. */
  #requestAcknowledgement({ server, key, replicas }: ServerState): Promise<void> {
    const latest = this.#requests.get(server)
    if (latest?.phase === 'queued') return latest.done
    const routing = { server, timeoutMs: this.#timeoutMs + WAIT_MS, pinned: true, blocking: true }
    const send = async (): Promise<void> => {
      this.#requests.set(server, { phase: 'sent', done })
      await Promise.allSettled([
        // WAIT covers the writes up to the latest one on its own connection.
        this.#transport.command('pexpire', [key, RECORD_TTL_MS], { ...routing, key }),
        this.#transport.command('wait', [replicas, WAIT_MS], routing),
      ])
    }
    const done: Promise<void> = Promise.resolve(latest?.done).then(send)
    this.#requests.set(server, { phase: 'queued', done })
    return done
  }
}

/** How far the online replicas in `info` are with the writes up to `offset`. */
function progressOf(info: string, offset: number): Progress {
  const online = [...info.matchAll(/state=online,offset=(\d+)(?:,lag=(\d+))?/g)]
  const behind = online.filter(([, reached]) => Number(reached) < offset)
  // Redis lists a replica as online, at offset 0, while it loads its snapshot.
  const areStalled = behind.every(([, at, lag]) => at === '0' || Number(lag) > MAX_LAG_S)
  return { confirmed: online.length - behind.length, behind: behind.length, areStalled }
}

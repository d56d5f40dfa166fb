import { type Clock, sleep } from '../../../core/contract/clock.ts'
import { backoffMs } from '../../../core/timing/backoff.ts'
import { responsiveNow } from '../../../core/timing/timeout.ts'
import { RedisFailure, type Transport } from '../clients/base/transport.ts'
import type { ServerState } from './recovery-check.ts'
import { RECORD_TTL_MS } from './spans.ts'

const WAIT_MS = 25
const MAX_POLL_MS = 100

/** Without WAIT, replicas acknowledge once per second. */
export const MIN_REPLICATION_TIMEOUT_MS = 2000

/** A replica with a larger `lag` has missed at least one of those acknowledgements. */
const MAX_LAG_S = 2

export interface ReplicaWait {
  readonly withinMs: number
  /** Whether to stop waiting once every remaining replica is loading a snapshot or unresponsive. */
  readonly skipsStalled: boolean
}

/** Waits for replicas without blocking the connection that all locks share. */
export class Replication {
  readonly #transport: Transport
  readonly #clock: Clock
  readonly #timeoutMs: number
  /** Leases that share a recovery check also share its waits. */
  readonly #waits = new WeakMap<ServerState, Map<ReplicaWait, Promise<number>>>()
  /** The latest WAIT of each server. At most one is in flight, and one queued behind it. */
  readonly #requests = new Map<string, { phase: 'queued' | 'sent'; done: Promise<void> }>()

  constructor(transport: Transport, clock: Clock, timeoutMs: number) {
    this.#transport = transport
    this.#clock = clock
    this.#timeoutMs = timeoutMs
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
    const { server, replicationId, offset, replicas } = state
    const routing = { server, timeoutMs: this.#timeoutMs }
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
      const info = String(await this.#transport.command('info', ['replication'], routing))
      if (!info.includes(`master_replid:${replicationId}`)) {
        throw new RedisFailure('unavailable', true, 'the primary changed during replication')
      }
      const online = [...info.matchAll(/state=online,offset=(\d+)(?:,lag=(\d+))?/g)]
      const behind = online.filter(([, reached]) => Number(reached) < offset)
      const confirmed = online.length - behind.length
      // Redis lists a replica as online, at offset 0, while it loads its snapshot.
      const areStalled = behind.every(([, at, lag]) => at === '0' || Number(lag) > MAX_LAG_S)
      if (confirmed >= replicas || isLast || (skipsStalled && areStalled)) return confirmed
      await sleep(this.#clock, backoffMs(polls, WAIT_MS, MAX_POLL_MS))
    }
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

import type { Clock, Timer } from '../../core/contract/clock.ts'
import { backoffMs } from '../../core/timing/backoff.ts'
import type { ServerClocks } from '../shared/server-clock.ts'
import type { Reply, Transport } from './clients/base/transport.ts'
import { recoveryKey } from './keys.ts'
import type { RedisSettings } from './options.ts'
import { asText } from './replies.ts'
import type { Requests } from './requests.ts'
import { handshake } from './scripts.generated.ts'

/** TTL of the server's recovery record, on top of the longest lease TTL. */
const RECORD_TTL_MS = 300_000
/** After this long, the next call refreshes the record in the background. */
const REFRESH_MS = RECORD_TTL_MS / 3
/** After this long, the next call waits for the refresh, because the record may expire soon. */
const STALE_MS = (RECORD_TTL_MS * 2) / 3
/**
 * How often scripts verify the replication ID on an open connection. Only a proxy can switch
 * servers without closing it.
 */
const VERIFY_INTERVAL_MS = 1000
/** Backoff range for polling paused and disconnected servers. */
const MIN_POLL_MS = 25
const MAX_POLL_MS = 1000

/** The result of a handshake. */
interface ServerState {
  /** Key of the recovery record. */
  readonly key: string
  /** Empty if the server does not report it. Data loss cannot be detected then. */
  readonly replicationId: string
  readonly runId: string
  readonly completedAt: number
  /** End of the recovery pause on the server's clock, or 0. */
  readonly pausedUntilMs: number
  /** The longest lease that may be requested without another handshake. */
  readonly ttlMs: number
  /** The longest TTL that a valid lease may have, including TTLs announced in the last period. */
  readonly maxTtlMs: number
  /** When the last request that verified the replication ID was sent. */
  verifiedAt: number
}

/** The final replication offset of a primary that has become a replica. */
interface Demotion {
  readonly replicationId: string
  readonly offset: number
}

/**
 * Implements `afterFailover: 'wait'`. A promoted or restarted server may lack recent writes, so a
 * handshake checks each server before first use and after every disconnect. If leases may have been
 * lost, a recovery pause blocks grants until they have all expired.
 */
export class Handshakes {
  readonly #transport: Transport
  readonly #requests: Requests
  readonly #clocks: ServerClocks
  readonly #clock: Clock
  readonly #settings: RedisSettings
  /** Called when a recovery pause ends, which may be earlier than waiters expect. */
  readonly #onResume: () => void
  readonly #states = new Map<string, ServerState>()
  readonly #pending = new Map<string, Promise<void>>()
  /** By record key. Survives disconnects, so that it can be sent to the server's successor. */
  readonly #lastKnown = new Map<string, ServerState & { readonly lastReplyAt: number }>()
  /** Servers that disconnected while their leases may still be valid. */
  readonly #disconnected = new Set<string>()
  #demotion: Demotion | undefined
  /** The longest TTL requested since the last handshake. */
  #requestedTtlMs: number
  #timer: Timer | undefined
  #closed = false

  constructor(
    transport: Transport,
    requests: Requests,
    clocks: ServerClocks,
    settings: RedisSettings,
    onResume: () => void,
  ) {
    this.#transport = transport
    this.#requests = requests
    this.#clocks = clocks
    this.#clock = settings.clock
    this.#settings = settings
    this.#requestedTtlMs = settings.defaultTtlMs
    this.#onResume = onResume
    transport.onDemotion((server, info) => this.#onDemoted(server, info))
  }

  /** Returns a promise only if a handshake must complete before a lease of `ttlMs` is requested. */
  ensure(
    server: string,
    ttlMs: number,
    operation: string,
    lock?: string,
  ): Promise<void> | undefined {
    if (ttlMs > this.#requestedTtlMs) this.#requestedTtlMs = ttlMs
    const state = this.#states.get(server)
    const announce = () => this.#announceTtl(ttlMs, server, operation, lock)
    if (state === undefined || ttlMs > state.ttlMs) return announce()
    const ageMs = this.#clock.now() - state.completedAt
    if (state.pausedUntilMs > 0) return ageMs >= MIN_POLL_MS ? announce() : undefined
    if (ageMs < REFRESH_MS) return undefined
    const pending = announce()
    if (ageMs >= STALE_MS) return pending
    // A later call reports the failure if it persists.
    pending.catch(() => {})
    return undefined
  }

  /** Loops because a handshake already in flight may have announced a shorter TTL. */
  async #announceTtl(ttlMs: number, ...args: Parameters<Handshakes['perform']>): Promise<void> {
    const [server] = args
    const announcedTtlMs = () => this.#states.get(server)?.ttlMs ?? Number.POSITIVE_INFINITY
    do {
      // A handshake with another server may have reset it.
      this.#requestedTtlMs = Math.max(this.#requestedTtlMs, ttlMs)
      await this.perform(...args)
    } while (announcedTtlMs() < ttlMs)
  }

  /** The argument for lua/includes/recovery.lua, or `undefined` if the script need not check. */
  recoveryArgument(server: string, now: number): string | undefined {
    // A node without slots is importing from a live node, so nothing was lost.
    if (
      this.#transport.topology === 'cluster' &&
      this.#transport.firstSlotOf(server) === undefined
    ) {
      return undefined
    }
    const state = this.#states.get(server)
    if (state === undefined) return '- 0'
    if (state.replicationId === '') return undefined
    const isVerified =
      state.pausedUntilMs === 0 &&
      !this.#transport.reconnectsSilently &&
      now - state.verifiedAt < VERIFY_INTERVAL_MS
    return isVerified ? undefined : `${state.replicationId} ${state.pausedUntilMs}`
  }

  /** Records that a script sent at `sentAt` found the expected replication ID. */
  markVerified(server: string, sentAt: number): void {
    const state = this.#states.get(server)
    if (state !== undefined) state.verifiedAt = Math.max(state.verifiedAt, sentAt)
  }

  isPaused(server: string): boolean {
    return (this.#states.get(server)?.pausedUntilMs ?? 0) > 0
  }

  /**
   * Performs a handshake, or joins the one in flight. Rejects with `EngineError` if the server does
   * not respond. `minTimeoutMs` extends the command timeout.
   */
  perform(server: string, operation: string, lock?: string, minTimeoutMs = 0): Promise<void> {
    const existing = this.#pending.get(server)
    if (existing !== undefined) return existing
    const pending = this.#perform(server, operation, lock, minTimeoutMs).finally(() => {
      if (this.#pending.get(server) === pending) this.#pending.delete(server)
    })
    this.#pending.set(server, pending)
    return pending
  }

  /**
   * Handles a disconnect, after which another server may take over. If leases may still be valid,
   * schedules a handshake right away: other clients could acquire before the next renewal.
   */
  forget(server: string): void {
    const state = this.#states.get(server)
    this.#pending.delete(server)
    if (state === undefined) return
    this.#states.delete(server)
    const lastReplyAt = Math.max(this.#clocks.of(server).sampledAt, state.completedAt)
    this.#lastKnown.set(this.#recordKey(server), { ...state, lastReplyAt })
    if (lastReplyAt + state.maxTtlMs < this.#clock.now()) return
    this.#disconnected.add(server)
    this.#schedulePoll()
  }

  /** A record is stored in its server's lowest slot, which may have changed. */
  onSlotsMoved(): void {
    for (const [server, { key }] of this.#states) {
      if (key !== this.#recordKey(server)) this.forget(server)
    }
  }

  close(): void {
    this.#closed = true
    this.#timer?.cancel()
  }

  #recordKey(server: string): string {
    return recoveryKey(
      this.#settings.prefix,
      this.#transport.keyPrefix,
      this.#transport.firstSlotOf(server),
    )
  }

  async #perform(
    requested: string,
    operation: string,
    lock: string | undefined,
    minTimeoutMs: number,
  ): Promise<void> {
    const server = await this.#requests.send(
      operation,
      lock,
      async (transport, commandTimeoutMs) => {
        const timeoutMs = Math.max(commandTimeoutMs, minTimeoutMs)
        if (requested !== '' || transport.topology !== 'cluster') return requested
        const [first = ''] = await transport.servers({ timeoutMs })
        return lock === undefined ? first : transport.serverOf(this.#settings.prefix + lock)
      },
    )
    const key = this.#recordKey(server)
    const ttlMs = this.#requestedTtlMs
    this.#requestedTtlMs = this.#settings.defaultTtlMs
    let responder = server
    const sentAt = this.#clock.now()
    const reply = await this.#requests.send(operation, lock, (transport, commandTimeoutMs) => {
      const timeoutMs = Math.max(commandTimeoutMs, minTimeoutMs)
      const args = [handshake.source, 1, key, ...this.#scriptArguments(server, key, ttlMs)]
      const onReply = (name: string) => {
        responder = name
      }
      return transport.command('eval', args, { timeoutMs, key, server, onServer: onReply })
    })
    const [nowUs, replicationId, runId, pausedUntil, ttl, maxTtl] = reply as readonly Reply[]
    this.#clocks.of(responder).record(sentAt, Number(nowUs))
    const wasPaused = this.isPaused(responder)
    const state = {
      key,
      replicationId: asText(replicationId),
      runId: asText(runId),
      completedAt: this.#clock.now(),
      pausedUntilMs: Number(pausedUntil),
      ttlMs: Number(ttl),
      maxTtlMs: Number(maxTtl),
      verifiedAt: sentAt,
    }
    this.#states.set(responder, state)
    for (const name of [requested, server, responder]) this.#disconnected.delete(name)
    this.#lastKnown.set(key, { ...state, lastReplyAt: state.completedAt })
    if (state.pausedUntilMs > 0) {
      if (!wasPaused) this.#schedulePoll()
    } else if (wasPaused) this.#onResume()
  }

  /** ARGV for lua/handshake.lua. */
  #scriptArguments(server: string, key: string, ttlMs: number): readonly (string | number)[] {
    const { replicationId: demotedId = '', offset = 0 } = this.#demotion ?? {}
    const previous = this.#lastKnown.get(key)
    const now = this.#clock.now()
    // Ignore state so old that the server's record would have expired too.
    if (previous === undefined || now - previous.completedAt > RECORD_TTL_MS + previous.maxTtlMs) {
      return ['', '', 0, 0, ttlMs, demotedId, offset, RECORD_TTL_MS]
    }
    const lastReplyAt = this.#states.has(server)
      ? this.#clocks.of(server).sampledAt
      : previous.lastReplyAt
    const remainingMs = Math.ceil(Math.max(0, lastReplyAt + previous.maxTtlMs - now))
    const { replicationId, runId, maxTtlMs: knownTtlMs } = previous
    return [replicationId, runId, knownTtlMs, remainingMs, ttlMs, demotedId, offset, RECORD_TTL_MS]
  }

  /**
   * Records the final offset of a demoted primary. `info` arrived on the connection used for the
   * handshake, so the server has not restarted and the offset covers every write.
   */
  #onDemoted(server: string, info: string): void {
    const replicationId = this.#states.get(server)?.replicationId
    const field = (name: string) => new RegExp(`^${name}:(\\S+)`, 'm').exec(info)?.[1]
    if (replicationId === undefined || replicationId === '' || field('role') !== 'slave') return
    if (field('master_replid') === replicationId) {
      this.#demotion = { replicationId, offset: Number(field('master_repl_offset')) }
    } else if (field('master_replid2') === replicationId) {
      // It already replicates from the new primary.
      this.#demotion = { replicationId, offset: Number(field('second_repl_offset')) - 1 }
    } else return
    this.#poll()
  }

  /** A pause can end early if another process proves that nothing was lost. */
  #schedulePoll(retries = 0): void {
    if (this.#closed) return
    this.#timer?.cancel()
    const delayMs = backoffMs(retries, MIN_POLL_MS, MAX_POLL_MS)
    this.#timer = this.#clock.setTimer(() => {
      this.#poll()
      const needsPoll = this.#pausedServers.length + this.#disconnected.size > 0
      if (needsPoll) this.#schedulePoll(retries + 1)
    }, delayMs)
  }

  #poll(): void {
    // Errors are not reported here: callers get them from their own requests.
    for (const server of [...this.#pausedServers, ...this.#disconnected]) {
      this.perform(server, 'connect').catch(() => this.#dropIfExpired(server))
    }
  }

  /** Stops polling an unreachable server once all its leases have expired. */
  #dropIfExpired(server: string): void {
    const previous = this.#lastKnown.get(this.#recordKey(server))
    const hasExpired =
      previous === undefined || previous.lastReplyAt + previous.maxTtlMs < this.#clock.now()
    if (hasExpired) this.#disconnected.delete(server)
  }

  get #pausedServers(): readonly string[] {
    return [...this.#states.keys()].filter((server) => this.isPaused(server))
  }
}

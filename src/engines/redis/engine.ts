import type {
  Claim,
  Engine,
  EntryStatus,
  Guarantees,
  Held,
  InspectOptions,
  ListQuery,
  LockPage,
  LockState,
  NodeList,
  NodeRegistration,
  QueueEntry,
  Records,
  Recovery,
  ReleaseOptions,
  Shape,
  StatusListener,
  Unknown,
  Waiting,
} from '../../core/contract/engine.ts'
import { EngineError, ReplicaError, ShapeError } from '../../core/contract/errors.ts'
import type { Expectations, Finding } from '../../core/contract/finding.ts'
import { abortable } from '../../core/util/abort.ts'
import { FULL_GUARANTEES } from '../shared/guarantees.ts'
import { type Exchange, Mailboxes } from '../shared/mailboxes.ts'
import { type ServerClock, ServerClocks } from '../shared/server-clock.ts'
import { renewalTimeoutMs } from '../shared/timeouts.ts'
import { diagnoseServers } from './admin/diagnosis.ts'
import { listLocks } from './admin/inspection.ts'
import { registerNodeList } from './admin/node-lists.ts'
import { Dispatcher, type LockCall } from './batching/dispatcher.ts'
import { KeyGroups } from './batching/key-groups.ts'
import { renewInBatches } from './batching/renewals.ts'
import type { Reply, Transport } from './clients/base/transport.ts'
import { isCrossShard } from './clients/protocol/failure.ts'
import { describeAclError } from './commands/acl-errors.ts'
import { transientError } from './commands/errors.ts'
import { FenceRetention } from './commands/fence-retention.ts'
import { waitForServer } from './commands/first-connection.ts'
import type { LockKeys } from './commands/keys.ts'
import type { ReplicaWrites } from './commands/replica-writes.ts'
import {
  asText,
  expandAcquireReply,
  parseAcquireReply,
  parseLockState,
  parseRenewReply,
  parseShape,
  parseTime,
  serverTimeOf,
} from './commands/replies.ts'
import { Requests, type ScriptResult } from './commands/requests.ts'
import { allKeys, type ScriptCall, scriptsFor } from './commands/script-calls.ts'
import type { RedisSettings } from './options/options.ts'
import { Handshakes, pauseEndFor, type ServerState } from './protection/handshake.ts'
import type { HeldLease } from './protection/held-leases.ts'
import { LeaseProtection } from './protection/lease-protection.ts'
import { ReplicaPolicy } from './protection/replica-policy.ts'
import { Replication } from './protection/replication.ts'
import { isLong, pauseFor } from './protection/spans.ts'
import { RedisRecords } from './records.ts'
import { inspect } from './scripts.generated.ts'
import { deliver, GrantChannels } from './waiting/notifications.ts'
import { PollBatcher } from './waiting/polls.ts'

const MAX_INSPECTED_WAITERS = 100

/** Handshakes that one call may repeat because the replication ID changed. */
const MAX_HANDSHAKE_RETRIES = 5

const UNSUBSCRIBED_POLL_MS = 250

/** Shorter, because a lock that was granted to a polling waiter is idle until its next poll. */
const FIRST_WAITER_POLL_MS = 50

const IDENTITY = /^[0-9a-f]{32}$/

interface CheckedCall extends ScriptCall {
  /** By server: the handshake that the call's `recovery` argument was built from. */
  readonly states?: ReadonlyMap<string, ServerState | undefined>
}

/** A call, and what its last attempt was built with. */
interface SentCall<Channel> extends LockCall {
  sentAt: number
  channel: Channel
  states: CheckedCall['states']
}

interface AcquireCall extends SentCall<string> {
  readonly claim: Claim
  /** The claim as it is sent. */
  readonly request: Claim
  /** If set, the call reclaims this lease after data loss and never grants a new one. */
  readonly lost: HeldLease | undefined
  wasLate: boolean
}

/**
 * Locks on Redis or Valkey. Each operation is one Lua script, so a state change and the grants that
 * it allows are atomic. See docs/internals/redis.md.
 */
export class RedisEngine implements Engine {
  readonly name = 'redis'
  readonly storageLocation: Engine['storageLocation']
  readonly guarantees: Guarantees = FULL_GUARANTEES
  readonly records: Records
  readonly #transport: Transport
  readonly #requests: Requests
  readonly #replicas: ReplicaPolicy
  readonly #settings: RedisSettings
  readonly #clocks: ServerClocks
  readonly #handshakes: Handshakes
  /** Set only with `afterFailover: 'wait'`. */
  readonly #protection: LeaseProtection | undefined
  readonly #mailboxes = new Mailboxes()
  /** False if replicas must confirm a grant, which a notification cannot prove. */
  readonly #trustsGrants: boolean
  readonly #grantChannels: GrantChannels
  readonly #polls = new PollBatcher((entries) => this.renew(entries))
  readonly #retention: FenceRetention
  readonly #keyGroups: KeyGroups
  readonly #dispatcher: Dispatcher
  #closing: Promise<void> | undefined

  constructor(transport: Transport, settings: RedisSettings, replicas?: ReplicaWrites) {
    this.#transport = transport
    this.storageLocation = {
      ...(settings.url && { address: settings.url }),
      prefix: transport.keyPrefix + settings.prefix,
    }
    this.#settings = settings
    this.#retention = new FenceRetention(transport, settings)
    this.#requests = new Requests(transport, settings, replicas)
    this.#keyGroups = new KeyGroups(transport, settings)
    this.#dispatcher = new Dispatcher(
      this.#requests,
      this.#retention,
      this.#keyGroups,
      settings.clock,
    )
    this.#replicas = new ReplicaPolicy(replicas?.settings)
    this.#clocks = new ServerClocks(settings.clock)
    this.#trustsGrants = replicas === undefined
    this.#grantChannels = new GrantChannels(transport, settings.clock, {
      message: (text) => deliver(this.#mailboxes, text, this.#trustsGrants),
      changed: () => this.#mailboxes.wakeAll(),
    })
    this.#handshakes = new Handshakes(transport, this.#requests, this.#clocks, settings, {
      connected: () => this.#protection?.restoreAll(),
      isReclaiming: () => this.#protection?.isRestoring === true,
    })
    if (settings.waitsAfterFailover) {
      transport.onDemotion((server, info) => this.#handshakes.onDemoted(server, info))
      const replication = new Replication(transport, settings.clock, settings.commandTimeoutMs)
      this.#protection = new LeaseProtection(
        this.#handshakes,
        this.#requests,
        replication,
        settings,
        {
          serverOf: (name) => this.#serverOf(name),
          renew: (entries) => this.renew(entries),
          reclaim: (entry, lease) =>
            this.#acquire(this.#acquireCall({ ...entry, wait: false }, lease)),
          release: (entry, force, lease) => this.#release(entry, force, lease),
        },
      )
    }
    this.records = new RedisRecords({
      engine: this,
      requests: this.#requests,
      replicas: this.#replicas,
      protection: this.#protection,
      prefix: settings.prefix,
      clientPrefix: transport.keyPrefix,
    })
    for (const source of [transport, replicas]) {
      source?.onDisconnect((server) => {
        this.#handshakes.forget(server)
        this.#clocks.forget(server)
      })
    }
    transport.onTopologyChange(() => {
      this.#handshakes.onSlotsMoved()
      this.#mailboxes.wakeMoved((entry) => this.#storedChannel(entry))
    })
  }

  /**
   * Reads the server's clock, or rejects with `EngineError` if it is unreachable. `minTimeoutMs`
   * extends the command timeout to allow for connecting.
   */
  async ping(minTimeoutMs = 0): Promise<void> {
    await this.#syncClock('connect', undefined, minTimeoutMs)
    this.#requests.firstConnection.hasReplied = true
  }

  whenConnected(): Promise<void> {
    return waitForServer((timeoutMs) => this.ping(timeoutMs), this.#settings)
  }

  connectRemainingMs(): number {
    return this.#requests.firstConnection.remainingMs
  }

  async #syncClock(operation: string, lock?: string, minTimeoutMs = 0): Promise<void> {
    if (this.#protection !== undefined && !this.#settings.isReadOnly) {
      await this.#handshakes.perform('', operation, lock, minTimeoutMs)
      return
    }
    const { clock, prefix } = this.#settings
    const sample = await this.#requests.send(
      operation,
      lock,
      async (transport, commandTimeoutMs) => {
        const timeoutMs = Math.max(commandTimeoutMs, minTimeoutMs)
        const [first = ''] = await transport.servers({ timeoutMs })
        const server = lock === undefined ? first : transport.serverOf(prefix + lock)
        const sentAt = clock.now()
        const reply = await transport.command('time', [], { timeoutMs, server })
        return { server, sentAt, reply }
      },
    )
    this.#clocks.of(sample.server).record(sample.sentAt, parseTime(sample.reply))
  }

  async acquire(claim: Claim): Promise<EntryStatus> {
    if (claim.wait) this.#mailboxes.track(claim)
    try {
      const call = this.#acquireCall(claim)
      const result = await this.#dispatcher.run(call)
      let status = this.#readFastGrant(call, result) ?? (await this.#acquire(call, result))
      if (status.state === 'waiting' && !this.#isNotified(claim)) {
        claim.queued?.(status)
        if (await this.#grantChannels.waitUntilSubscribed(this.#channel(claim)))
          status = await this.#pollAfterSubscribe(claim, status)
        status = this.#capPollDelay(claim, status)
      }
      if (status.state === 'held') this.#mailboxes.markSettled(claim, status)
      else if (status.state === 'absent') this.#mailboxes.markSettled(claim)
      return status
    } catch (error) {
      // If the outcome is unknown, a grant may still arrive before the caller retries or releases.
      if (!(error instanceof EngineError) || error.outcome === 'none') {
        this.#mailboxes.markRejected(claim)
      }
      throw error
    }
  }

  /** Stores the waiter's channel, and finds a grant made before the subscription was ready. */
  async #pollAfterSubscribe(claim: Claim, joined: Waiting): Promise<EntryStatus> {
    this.#mailboxes.beforePoll(claim)
    const status =
      (await this.#polls.poll(claim)) ??
      (await this.#acquire(this.#acquireCall({ ...claim, ticket: joined.ticket })).catch(
        (error: unknown) => {
          if (!(error instanceof EngineError && error.transient)) throw error
          // The entry is still queued. Poll as soon as the server is reachable.
          return { ...joined, lookMs: 0 }
        },
      ))
    // Keep `occupant`, which renewal replies do not include.
    const { occupant } = joined
    return status.state === 'waiting' && occupant ? { occupant, ...status } : status
  }

  /** Without a subscription, for example if the ACL denies channels, waiters rely on polling. */
  #capPollDelay<T extends EntryStatus>(entry: QueueEntry, status: T): T {
    if (status.state !== 'waiting' || this.#isNotified(entry)) return status
    const pollMs = status.ahead === 0 ? FIRST_WAITER_POLL_MS : UNSUBSCRIBED_POLL_MS
    return { ...status, lookMs: Math.min(status.lookMs, pollMs) }
  }

  /** Whether this process is subscribed to the channel that the server has for the waiter. */
  #isNotified(entry: QueueEntry): boolean {
    const channel = this.#channel(entry)
    const stored = this.#mailboxes.channelOf(entry) ?? channel
    return stored === channel && this.#grantChannels.storedName(channel) === channel
  }

  /** The grant of a free mutex, if nothing has to confirm it. Saves a promise in the usual case. */
  #readFastGrant(
    { claim, sentAt }: AcquireCall,
    { reply, server }: ScriptResult,
  ): Held | undefined {
    const fence = reply[0]
    if (typeof fence !== 'number' || this.#protection || !this.#trustsGrants) return undefined
    this.#clocks.of(server).record(sentAt, fence)
    return { state: 'held', fence, deadline: sentAt + claim.ttlMs }
  }

  /** Sends the call until it has a status. `first` is the result of an attempt already made. */
  async #acquire(call: AcquireCall, first?: ScriptResult): Promise<EntryStatus> {
    const { claim, request, lost } = call
    let result = first ?? (await this.#dispatcher.run(call))
    for (let swept = false, retries = 0; ; ) {
      const { replicas, server } = result
      const { sentAt, channel } = call
      const reply = expandAcquireReply(result.reply, request.ttlMs)
      // After a redirection, the times in the reply are from another server's clock.
      const serverClock = this.#clocks.of(server)
      if (reply[0] === 'history') {
        await this.#repeatHandshake('acquire', claim.name, server, retries)
        retries += 1
      } else if (reply[0] === 'shape') {
        const found = parseShape(reply[1])
        if (swept) throw new ShapeError(claim.name, claim.shape, found)
        // Another kind of lock uses the name, but its leases may have expired. Only that kind's
        // scripts can remove them, so run its release once and retry.
        await this.#release({ ...claim, shape: found })
        swept = true
      } else if (reply[0] === 'late') {
        const problem = 'requests take longer than commandTimeoutMs to reach the server'
        throw transientError('acquire', claim.name, 'none', problem)
      } else if (reply[0] === 'held' && this.#replicas.areTooFew(replicas)) {
        // Treat a reclaimed lease like an unconfirmed renewal: do not roll it back.
        if (lost) throw this.#replicas.error('renew', claim.name, replicas, 'unknown')
        throw await this.#rollBackGrant(claim, replicas)
      } else if (reply[0] !== 'again') {
        const status = this.#recordStatus(claim, reply, { sentAt, serverClock, channel })
        const recording =
          status.state === 'held' &&
          this.#protection?.protect('acquire', claim, status, call.states?.get(server))
        if (recording) await (lost ? recording : this.#releaseIfUnconfirmed(claim, recording))
        return status
      }
      result = await this.#dispatcher.run(call)
    }
  }

  #acquireCall(claim: Claim, lost?: HeldLease): AcquireCall {
    const request = this.#replicas.adjustTtl(claim)
    const call: AcquireCall = {
      claim,
      request,
      lost,
      wasLate: false,
      operation: 'acquire',
      lock: claim.name,
      needsReplicas: !this.#trustsGrants,
      sentAt: 0,
      channel: '',
      states: undefined,
      prepare: () =>
        this.#ensureHandshake('acquire', claim)?.then(() => this.#ensureClock(claim.name)) ??
        this.#ensureClock(claim.name),
      build: (keys, sentAt) => {
        if (!lost && claim.isOver?.()) {
          throw transientError('acquire', claim.name, 'none', 'the call ended before it was sent')
        }
        const retention = this.#retention
        const fenceTtlMs = claim.fence ? retention.uncoveredTtlMs : retention.ttlMs
        const notAfterMs = this.#clockOf(claim.name).serverMs(
          this.#settings.commandTimeoutMs,
          sentAt,
        )
        const channel = this.#storedChannel(claim)
        const build = (recovery?: string) =>
          scriptsFor(claim.shape).acquire(keys, request, {
            fenceTtlMs,
            notAfterMs,
            channel,
            recovery,
          })
        const checked = this.#withRecovery(claim, build, lost && (() => lost))
        call.sentAt = sentAt
        call.channel = channel
        call.states = checked.states
        return checked
      },
      shouldResend: ({ reply, server }) => {
        if (reply[0] !== 'late') return false
        // The request was slow, or the server's clock jumped. Resynchronize and retry once.
        this.#clocks.of(server).record(call.sentAt, Number(reply[1]))
        const isFirst = !call.wasLate
        call.wasLate = true
        return isFirst
      },
    }
    return call
  }

  /** Returns a promise if the server's clock, which an acquire's deadline needs, is unknown. */
  #ensureClock(lock: string): Promise<void> | undefined {
    return this.#clockOf(lock).known ? undefined : this.#syncClock('acquire', lock)
  }

  /** A long lease that replicas did not confirm must not keep its lock, or its minimum hold. */
  async #releaseIfUnconfirmed(claim: Claim, recording: Promise<void>): Promise<void> {
    try {
      await recording
    } catch (error) {
      if (error instanceof ReplicaError) await this.release(claim, { force: true }).catch(() => {})
      throw error
    }
  }

  /** Returns a promise if a handshake must complete before a request for this entry. */
  #ensureHandshake(operation: string, entry: QueueEntry): Promise<unknown> | undefined {
    if (this.#protection === undefined) return undefined
    return this.#handshakes.ensure(
      this.#serverOf(entry.name),
      pauseFor(entry),
      operation,
      entry.name,
    )
  }

  /**
   * Builds a script call with its `recovery` argument (see lua/includes/recovery.lua). `lostOn`
   * returns the lease that a server may have lost.
   */
  #withRecovery(
    entry: QueueEntry,
    build: (recovery?: string) => ScriptCall,
    lostOn?: (state?: ServerState) => HeldLease | undefined,
  ): CheckedCall {
    if (this.#protection === undefined) return build()
    const owner = this.#serverOf(entry.name)
    const states = new Map<string, ServerState | undefined>()
    const callFor = (server: string, asking = false) => {
      // A node that is importing its first slot cannot store a record, so the source's applies.
      const isNewNode = asking && this.#transport.firstSlotOf(server) === undefined
      const state = this.#handshakes.stateOf(isNewNode ? owner : server)
      states.set(server, state)
      const recovery = this.#handshakes.recoveryArgument(state, pauseFor(entry), lostOn?.(state))
      return build(isNewNode ? recovery?.replace(/^\w+/, '*') : recovery)
    }
    const { script, keys, args } = callFor(owner)
    if (this.#transport.topology !== 'cluster') return { script, keys, args, states }
    return { script, keys, args, states, argsFor: (server, asking) => callFor(server, asking).args }
  }

  async #repeatHandshake(
    operation: string,
    lock: string,
    server: string,
    retries: number,
  ): Promise<void> {
    if (retries === MAX_HANDSHAKE_RETRIES) {
      const problem = 'successive commands reach different servers that do not share their data'
      throw transientError(operation, lock, 'none', problem)
    }
    await this.#handshakes.perform(server, operation, lock)
  }

  #recordStatus(
    claim: Claim,
    reply: readonly Reply[],
    { sentAt, serverClock, channel }: { sentAt: number; serverClock: ServerClock; channel: string },
  ): EntryStatus {
    if (reply[0] === 'occupied') throw this.#wrongTypeError(claim.name, claim.shape, reply[1])
    const status = parseAcquireReply(claim.name, reply, sentAt)
    const serverUs = serverTimeOf(reply)
    serverClock.record(sentAt, serverUs)
    if (status.state === 'waiting') {
      this.#mailboxes.markWaiting(claim, toExchange(claim, sentAt, serverUs), channel)
    }
    return status
  }

  wait(entry: QueueEntry, signal: AbortSignal): Promise<EntryStatus> {
    const notification: Promise<EntryStatus> = this.#mailboxes.wait(entry, signal)
    const protection = this.#protection
    if (protection === undefined) return notification
    return notification.then((status) =>
      status.state === 'held'
        ? abortable(signal, () => protection.acceptPushed(entry, status))
        : status,
    )
  }

  async renew(
    entries: readonly QueueEntry[],
    onStatus?: StatusListener,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    const hasSeveralLocks = entries.some(({ name }) => name !== entries[0]?.name)
    const identifying = hasSeveralLocks && this.#keyGroups.identify()
    if (identifying) await identifying
    const maxTimeoutMs = renewalTimeoutMs(entries)
    return await renewInBatches(
      entries,
      (entry) => this.#groupOf(entry),
      (batch) => this.#renew(batch, maxTimeoutMs),
      onStatus,
    )
  }

  /**
   * Entries can share a renewal request if they use the same script, key group and pause. Long
   * leases wait for replicas, which must not delay short ones.
   */
  #groupOf(entry: QueueEntry): string {
    const { name, shape } = entry
    const state = this.#protection && this.#handshakes.stateOf(this.#serverOf(name))
    const recovery = state ? `${pauseEndFor(state, pauseFor(entry))} ${isLong(entry)}` : ''
    return `${this.#keyGroups.of(name)} ${shape.kind === 'mutex'} ${recovery}`
  }

  async #renew(
    entries: readonly QueueEntry[],
    maxTimeoutMs: number,
    retries = 0,
  ): Promise<readonly (EntryStatus | Unknown)[]> {
    const [first] = entries
    if (first === undefined) return []
    const longest = entries.reduce((a, b) => (pauseFor(b) > pauseFor(a) ? b : a))
    const handshake = this.#ensureHandshake('renew', longest)
    if (handshake !== undefined) await handshake
    const targets = entries.map((entry) => ({
      keys: this.#keys(entry.name),
      entry: this.#replicas.adjustTtl(entry),
    }))
    const { clock } = this.#settings
    const fenceTtlMs = this.#retention.ttlMs
    const keys = this.#keys(first.name)
    const sentAt = clock.now()
    const protection = this.#protection
    const leases = protection && entries.map((entry) => protection.leaseOf(entry))
    const hasWaiters = entries.some((entry) => this.#mailboxes.channelOf(entry) !== undefined)
    const channel = hasWaiters ? this.#storedChannel(first) : undefined
    // After a Cluster slot has moved, this is a new channel.
    if (hasWaiters && !this.#closing) this.#grantChannels.subscribe(this.#channel(first))
    const call = this.#withRecovery(longest, (recovery) =>
      scriptsFor(first.shape).renew(targets, { fenceTtlMs, channel, recovery }),
    )
    // Name the lock in errors only if the request has a single entry.
    const lock = entries.length > 1 ? undefined : first.name
    let result: ScriptResult
    try {
      result = await this.#requests.grant('renew', call, lock, maxTimeoutMs)
    } catch (error) {
      const names = entries.map(({ name }) => name)
      if (isCrossShard((error as Error).cause) && this.#keyGroups.separate(names))
        return await this.renew(entries)
      await this.#retention.fallBack(error, keys)
      return await this.#renew(entries, maxTimeoutMs, retries)
    }
    if (result.reply[0] === 'history') {
      await this.#repeatHandshake('renew', first.name, result.server, retries)
      return await this.#renew(entries, maxTimeoutMs, retries + 1)
    }
    const [nowUs, ...replies] = result.reply
    this.#clocks.of(result.server).record(sentAt, Number(nowUs))
    const statuses = entries.map((entry, index): EntryStatus | Unknown => {
      const reply = (replies[index] ?? []) as readonly Reply[]
      if (reply[0] === 'held' && this.#replicas.areTooFew(result.replicas)) {
        const error = this.#replicas.error('renew', entry.name, result.replicas, 'unknown')
        return { state: 'unknown', error }
      }
      if (reply[0] === 'unknown') {
        const problem = describeAclError(asText(reply[1]), call.script, [
          this.#keys(entry.name).lock,
        ])
        return { state: 'unknown', error: transientError('renew', entry.name, 'unknown', problem) }
      }
      if (reply[0] === 'waiting')
        this.#mailboxes.markWaiting(entry, toExchange(entry, sentAt, Number(nowUs)), channel)
      const status = parseRenewReply(entry.name, reply, sentAt)
      // An absent waiter keeps its mailbox, because it will rejoin.
      if (status.state === 'held') this.#mailboxes.markSettled(entry, status)
      return this.#capPollDelay(entry, status)
    })
    if (protection === undefined) return statuses
    const state = call.states?.get(result.server)
    return await Promise.all(
      statuses.map((status, index) =>
        protection.afterRenewal(entries[index] as QueueEntry, status, leases?.[index], state),
      ),
    )
  }

  /** Force-releases a grant that too few replicas confirmed, and returns the error to throw. */
  async #rollBackGrant(entry: QueueEntry, confirmed: number): Promise<ReplicaError> {
    const outcome = await this.release(entry, { force: true }).then(
      () => 'none' as const,
      () => 'unknown' as const,
    )
    return this.#replicas.error('acquire', entry.name, confirmed, outcome)
  }

  release(entry: QueueEntry, { force = false }: ReleaseOptions = {}): Promise<boolean> {
    this.#mailboxes.markReleased(entry)
    // A value that is not a Holdfast identity is another program's, and only force deletes it.
    if (!force && !IDENTITY.test(entry.identity)) return Promise.resolve(false)
    return this.#protection?.release(entry, force) ?? this.#release(entry, force)
  }

  /** Not an async function, whose frame would be the largest allocation of a release. */
  #release(entry: QueueEntry, force = false, lease?: HeldLease, retries = 0): Promise<boolean> {
    const call = this.#releaseCall(entry, force, lease)
    return this.#dispatcher.run(call).then(
      ({ reply, server }) => {
        if (reply[0] === 'history') {
          return this.#repeatHandshake('release', entry.name, server, retries).then(() =>
            this.#release(entry, force, lease, retries + 1),
          )
        }
        if (reply.length > 1) this.#clocks.of(server).record(call.sentAt, Number(reply[1]))
        if (reply.length > 2) deliver(this.#mailboxes, asText(reply[2]), this.#trustsGrants)
        return reply[0] === 1
      },
      (error: unknown) => {
        // The lost reply may have carried a grant for a waiter in this process.
        if (call.channel !== undefined) this.#mailboxes.wakeLock(entry.name)
        throw error
      },
    )
  }

  #releaseCall(
    entry: QueueEntry,
    force: boolean,
    lease: HeldLease | undefined,
  ): SentCall<string | undefined> {
    const call: SentCall<string | undefined> = {
      operation: 'release',
      lock: entry.name,
      needsReplicas: false,
      sentAt: 0,
      channel: undefined,
      states: undefined,
      prepare: () => this.#ensureHandshake('release', entry),
      build: (keys, sentAt) => {
        const channel = this.#mailboxes.trackedCount === 0 ? undefined : this.#storedChannel(entry)
        const fenceTtlMs = this.#retention.ttlMs
        const build = (recovery?: string) =>
          scriptsFor(entry.shape).release(keys, entry, { fenceTtlMs, force, channel, recovery })
        call.sentAt = sentAt
        call.channel = channel
        return this.#withRecovery(entry, build, (state) =>
          // Describing the lease disables the fast handoff, so do it only if it may be lost.
          lease?.replicationId === state?.replicationId ? undefined : lease,
        )
      },
    }
    return call
  }

  async inspect(name: string, options?: InspectOptions): Promise<LockState | null> {
    const state = await this.#inspect(name, options)
    if (this.#protection === undefined) return state
    const lock = state ?? { name, kind: 'mutex', capacity: 1, holders: [], waiters: [], waiting: 0 }
    const recovery = await this.#handshakes.recovery(this.#serverOf(name), 'inspect', name)
    return recovery === undefined ? state : { ...lock, recovery }
  }

  async recovery(): Promise<Recovery | null> {
    const pauses = await this.#onProtectedServers('recovery', (server) =>
      this.#handshakes.recovery(server, 'recovery'),
    )
    const remainingMs = Math.max(0, ...pauses.map((pause) => pause?.remainingMs ?? 0))
    return remainingMs > 0 ? { remainingMs, scope: 'server' } : null
  }

  async endRecovery(): Promise<boolean> {
    const ended = await this.#onProtectedServers('endRecovery', (server) =>
      this.#handshakes.endRecovery(server),
    )
    return ended.includes(true)
  }

  /** An operator's URL may lack `afterFailover`, so any primary with a recovery record counts. */
  async #onProtectedServers<T>(
    operation: string,
    action: (server: string) => Promise<T>,
  ): Promise<readonly (T | undefined)[]> {
    const servers = await this.#requests.send(operation, undefined, (transport, timeoutMs) =>
      transport.servers({ timeoutMs }),
    )
    return await Promise.all(
      servers.map(async (server) => {
        const isProtected =
          this.#protection !== undefined || (await this.#handshakes.hasRecord(server, operation))
        return isProtected ? await action(server) : undefined
      }),
    )
  }

  async #inspect(name: string, options?: InspectOptions): Promise<LockState | null> {
    const call = {
      script: inspect,
      keys: allKeys(this.#keys(name)),
      args: [options?.maxWaiters ?? MAX_INSPECTED_WAITERS],
    }
    const { reply } = await this.#requests.run('inspect', call, name)
    if (reply[0] === 'free') return null
    if (reply[0] === 'occupied') {
      throw this.#wrongTypeError(name, { kind: 'mutex', capacity: 1 }, reply[1])
    }
    return parseLockState(name, reply, options !== undefined)
  }

  async list(query: ListQuery): Promise<LockPage> {
    const { prefix } = this.#settings
    return await this.#requests.send('list', undefined, (transport, timeoutMs) =>
      listLocks(transport, { prefix, timeoutMs }, query),
    )
  }

  currentTicket(): number | undefined {
    return this.fenceMicros()
  }

  shardOf(name: string): string {
    return this.#transport.topology === 'cluster' ? this.#serverOf(name) : ''
  }

  fenceMicros(): number | undefined {
    return this.#clocks.latestUs
  }

  /** The server's run ID: all databases and prefixes on one server fail together. */
  async origin(): Promise<string | undefined> {
    const info = await this.#requests.send('connect', undefined, (transport, timeoutMs) =>
      transport.command('info', ['server'], { timeoutMs }),
    )
    if (this.#clocks.latestUs === undefined) await this.#syncClock('connect')
    return /^run_id:(\w+)/m.exec(asText(info))?.[1]
  }

  async enlist(list: NodeList): Promise<NodeRegistration> {
    return await registerNodeList(this.#requests, this.#settings.prefix, list)
  }

  async diagnose(expected: Expectations): Promise<readonly Finding[]> {
    const context = {
      ...this.#settings,
      transport: this.#transport,
      replicas: this.#replicas.settings,
    }
    const findings = await this.#requests.send('diagnose', undefined, () =>
      diagnoseServers(context, expected),
    )
    return expected.quick ? findings : [...findings, await this.#keyGroups.finding()]
  }

  close(): Promise<void> {
    this.#closing ??= this.#close()
    return this.#closing
  }

  async #close(): Promise<void> {
    this.#protection?.close()
    this.#mailboxes.close()
    await this.#grantChannels.close()
    await this.#requests.close()
  }

  #keys(name: string): LockKeys {
    return this.#retention.keys(name)
  }

  #clockOf(lock: string): ServerClock {
    return this.#clocks.of(this.#serverOf(lock))
  }

  #serverOf(lock: string): string {
    return this.#transport.serverOf(this.#settings.prefix + lock)
  }

  #channel({ name }: Pick<QueueEntry, 'name'>): string {
    const { channel, prefix } = this.#settings
    return this.#transport.channelFor(channel, prefix + name)
  }

  #storedChannel(entry: Pick<QueueEntry, 'name'>): string {
    return this.#grantChannels.storedName(this.#channel(entry))
  }

  #wrongTypeError(name: string, wanted: Shape, type: Reply | undefined): ShapeError {
    const key = this.#transport.keyPrefix + this.#settings.prefix + name
    return new ShapeError(name, wanted, null, ` (key ${JSON.stringify(key)}, a ${asText(type)})`)
  }
}

/** Computes the waiter's expiry as the server stored it. Grant notifications must echo it. */
function toExchange({ waitTtlMs }: QueueEntry, sentAt: number, serverUs: number): Exchange {
  return { sentAt, aliveUntil: Math.floor(serverUs / 1000) + waitTtlMs }
}

import type { Timer } from '../../../../core/contract/clock.ts'
import { RedisFailure, type TransportOptions } from '../base/transport.ts'
import { Subscriptions } from '../connection/subscriptions.ts'
import { TemporaryConnections } from '../connection/temporary-connections.ts'
import {
  type Connection,
  type ConnectionListener,
  type Dial,
  request,
} from '../protocol/connection.ts'
import { NotSent, toFailure } from '../protocol/failure.ts'
import { ErrorReply } from '../protocol/reply-reader.ts'
import type { ResolveTarget, ServerTarget } from '../protocol/target.ts'
import { collectReplies, type ReplyWindow } from './collect-replies.ts'
import {
  addressName,
  choosePrimary,
  fieldOf,
  type PrimaryChoice,
  parseDetails,
  requireAddress,
  type SentinelReport,
} from './reports.ts'
import { queryState } from './state-query.ts'

const CHANNEL = '+switch-master'

/** Sentinels exchange their configuration every 2 s, but a busy Sentinel takes longer. */
const MAX_SENTINEL_LAG_MS = 10_000

/** The interval at which Sentinels exchange their configuration. */
const POLL_MS = 2000

/** Short because a caller is waiting, but not zero because the fastest Sentinel may be stale. */
const CONNECT_WINDOW: ReplyWindow = { withMajorityMs: 50, maxMs: 250 }
/** Longer, because no caller is waiting and a needless disconnect can cost holders their leases. */
const RECHECK_WINDOW: ReplyWindow = { withMajorityMs: 1000, maxMs: 1000 }

/** How to reach the Sentinels, derived from a URL or the user's client. */
export interface SentinelProfile<Sentinel> {
  /** The master name. */
  readonly name: string
  readonly sentinels: readonly Sentinel[]
  dial(sentinel: Sentinel): Dial
  /**
   * Polls instead of subscribing. An ACL written for node-redis allows neither SUBSCRIBE nor
   * SENTINEL GET-MASTER-ADDR-BY-NAME.
   */
  readonly polls?: boolean
  /** Whether the user's client has discovered another primary than this one. */
  disputes?(primary: string): boolean
}

/** A connection and the primary that was chosen for it. */
interface TrackedConnection {
  readonly listener: ConnectionListener
  readonly server: PrimaryChoice
  readonly resolvedAt: number
}

/**
 * Discovers the primary, and drops connections to the old one as soon as a failover is announced.
 * Waiting for the old server to fail is unsafe, because it may continue as a second primary.
 *
 * Sentinels learn of a failover at different times. The monitor therefore queries and subscribes to
 * all of them, and ignores a Sentinel that still reports a recently demoted server.
 */
export class SentinelMonitor<Sentinel> {
  readonly #options: TransportOptions
  readonly #profile: SentinelProfile<Sentinel>
  readonly #tracked = new Set<TrackedConnection>()
  /** When each address was last reported to have been replaced as primary. */
  readonly #demotedAt = new Map<string, number>()
  readonly #queries: TemporaryConnections
  #discovery: Promise<PrimaryChoice> | undefined
  #lastFailedAddress: string | undefined
  #mayQueryDetails = true
  #subscriptions: Subscriptions[] = []
  #pollTimer: Timer | undefined
  #latestEpoch = 0
  #closed = false

  constructor(options: TransportOptions, profile: SentinelProfile<Sentinel>) {
    this.#options = options
    this.#queries = new TemporaryConnections(options)
    this.#profile = profile
  }

  /**
   * Returns a function that discovers the primary for a connection and reports that connection as
   * lost on failover. `targetAt` receives the `host:port` that the Sentinels announce.
   */
  resolver(targetAt: (primary: string) => ServerTarget): ResolveTarget {
    return async (listener) => {
      // The command and subscription connections open at about the same time and share a query.
      this.#discovery ??= this.#discover().finally(() => {
        this.#discovery = undefined
      })
      const server = await this.#discovery
      // No await from here on, or a failover could be missed before the connection is tracked.
      const target = targetAt(server.primary)
      const tracked = { listener, server, resolvedAt: this.#options.clock.now() }
      this.#tracked.add(tracked)
      return { ...target, requirePrimary: true, dispose: () => this.#untrack(tracked) }
    }
  }

  /** The lowest `down-after-milliseconds`, because each Sentinel has its own. */
  async downAfterMs(): Promise<number | undefined> {
    if (this.#closed) return undefined
    const { name, sentinels } = this.#profile
    const queries = sentinels.map((sentinel) =>
      this.#queries.use(this.#profile.dial(sentinel), async (connection) => {
        const details = await request(connection, 'sentinel', ['master', name])
        return Number(fieldOf(details, 'down-after-milliseconds'))
      }),
    )
    const known = (await Promise.allSettled(queries)).flatMap((result) =>
      result.status === 'fulfilled' && result.value > 0 ? [result.value] : [],
    )
    return known.length === 0 ? undefined : Math.min(...known)
  }

  close(): void {
    this.#closed = true
    this.#pollTimer?.cancel()
    for (const subscription of this.#subscriptions) subscription.close()
    this.#queries.destroyAll()
  }

  /**
   * Marks the address as failed if the connection ended early and no other connection uses it. If
   * the Sentinels disagree within one epoch, the next attempt then prefers another address.
   */
  #untrack(tracked: TrackedConnection): void {
    this.#tracked.delete(tracked)
    const { clock, connectTimeoutMs } = this.#options
    const { primary } = tracked.server
    if (clock.now() - tracked.resolvedAt > connectTimeoutMs) return
    if ([...this.#tracked].some(({ server }) => server.primary === primary)) return
    this.#lastFailedAddress = primary
  }

  async #discover(): Promise<PrimaryChoice> {
    try {
      const recheck = (sentinel: Sentinel, report: SentinelReport) =>
        void this.#recheck(sentinel, report)
      const choice = await this.#decide(CONNECT_WINDOW, recheck)
      // The user's client may know of a failover from a Sentinel that has not replied yet.
      const isDisputed = this.#profile.disputes?.(choice.primary) === true
      return isDisputed ? await this.#decide(RECHECK_WINDOW, recheck) : choice
    } catch (error) {
      const { kind, message, cause, details } = toFailure(error, false)
      const problem = `no Sentinel reported the primary: ${message}`
      throw new RedisFailure(kind, false, problem, cause, { ...details, sentinelError: message })
    } finally {
      // Subscribe afterwards, so that the extra connections do not delay the first caller.
      if (this.#profile.polls) this.#schedulePoll()
      else this.#subscribe()
    }
  }

  /** Queries all Sentinels. If they disagree, fetches their epochs to find the stale ones. */
  async #decide(
    replyWindow: ReplyWindow,
    onLateReply: (sentinel: Sentinel, report: SentinelReport) => void,
    known: Iterable<[Sentinel, SentinelReport]> = [],
  ): Promise<PrimaryChoice> {
    const { clock } = this.#options
    const { sentinels } = this.#profile
    const query = (sentinel: Sentinel) => this.#query(sentinel)
    const replies = await collectReplies(clock, sentinels, query, onLateReply, replyWindow)
    const bySentinel = new Map([...known, ...replies])
    let reports = [...bySentinel.values()]
    if (new Set(reports.map(({ primary }) => primary)).size > 1) {
      reports = await this.#queryAllDetails([...bySentinel.keys()])
    } else {
      this.#lastFailedAddress = undefined
    }
    // A failover may have been announced during the queries.
    const choice = choosePrimary(
      reports.filter(({ primary }) => !this.#isDemoted(primary)),
      this.#lastFailedAddress,
    )
    if (choice === undefined) throw new NotSent('the primary has changed')
    const now = clock.now()
    for (const primary of choice.outdated) this.#demotedAt.set(primary, now)
    return choice
  }

  /** Waits for all of them: they have just responded, and the slowest may be the most current. */
  async #queryAllDetails(sentinels: readonly Sentinel[]): Promise<SentinelReport[]> {
    const queries = sentinels.map((sentinel) => this.#query(sentinel, this.#mayQueryDetails))
    const results = await Promise.allSettled(queries)
    return results.flatMap((result) => (result.status === 'fulfilled' ? [result.value] : []))
  }

  #schedulePoll(): void {
    if (this.#closed) return
    this.#pollTimer ??= this.#options.clock.setTimer(() => {
      this.#pollTimer = undefined
      // The next discovery starts polling again.
      if (this.#tracked.size === 0) return
      for (const sentinel of this.#profile.sentinels) void this.#catchUp(sentinel)
      this.#schedulePoll()
    }, POLL_MS)
  }

  #subscribe(): void {
    if (this.#closed || this.#subscriptions.length > 0) return
    this.#subscriptions = this.#profile.sentinels.map((sentinel) => {
      const subscriptions = new Subscriptions(this.#options, this.#profile.dial(sentinel))
      subscriptions.add(CHANNEL, {
        message: (text) => this.#handleSwitch(text, sentinel),
        ready: () => void this.#catchUp(sentinel),
        broken: () => {},
      })
      return subscriptions
    })
  }

  /** `<name> <old host> <old port> <new host> <new port>` */
  #handleSwitch(text: string, sentinel: Sentinel): void {
    const [name, oldHost, oldPort, host, port] = text.split(' ')
    const old = addressName(oldHost, oldPort)
    const primary = addressName(host, port)
    if (name !== this.#profile.name || old === undefined || primary === undefined) return
    this.#demotedAt.set(old, this.#options.clock.now())
    this.#demotedAt.delete(primary)
    for (const tracked of this.#tracked) {
      const { aliases } = tracked.server
      if (aliases.has(old) && !aliases.has(primary)) this.#disconnect(tracked, primary)
    }
    void this.#recheck(sentinel, { primary })
  }

  /** Covers announcements that were missed while the subscription was down. */
  async #catchUp(sentinel: Sentinel): Promise<void> {
    try {
      await this.#recheck(sentinel, await this.#query(sentinel))
    } catch {
      // The next poll or resubscription retries the query.
    }
  }

  /**
   * Queries all Sentinels if a report does not match the open connections. The report may be stale,
   * the connections may be stale, or the two addresses may be aliases.
   */
  async #recheck(sentinel: Sentinel, report: SentinelReport): Promise<void> {
    // A discovery in progress may not include this report, so its result must be checked too.
    await this.#discovery?.catch(() => {})
    const isKnown = ({ server }: TrackedConnection) => server.aliases.has(report.primary)
    if ([...this.#tracked].every(isKnown)) return
    try {
      const choice = await this.#decide(RECHECK_WINDOW, () => {}, [[sentinel, report]])
      const { primary, aliases, others } = choice
      for (const tracked of this.#tracked) {
        const { server } = tracked
        if (aliases.has(server.primary) || server.aliases.has(primary)) continue
        // Otherwise the stale Sentinels could reply first and send the reconnect to the old server.
        if (others.has(server.primary))
          this.#demotedAt.set(server.primary, this.#options.clock.now())
        this.#disconnect(tracked, primary)
      }
    } catch {
      // No other primary was confirmed, so keep the connections.
    }
  }

  #disconnect(tracked: TrackedConnection, primary: string): void {
    this.#tracked.delete(tracked)
    tracked.listener.onLost(new Error(`the Sentinels promoted ${primary} to primary`))
  }

  /** Rejects if the Sentinel is unreachable, or reports no primary or a demoted one. */
  async #query(sentinel: Sentinel, withDetails = false): Promise<SentinelReport> {
    if (this.#closed) throw new NotSent('the connection was closed by close()')
    const { name } = this.#profile
    return await this.#queries.use(this.#profile.dial(sentinel), async (connection) => {
      if (this.#profile.polls) return await this.#queryState(connection)
      const reply = await request(connection, 'sentinel', ['get-master-addr-by-name', name])
      if (!Array.isArray(reply)) throw new NotSent(`it monitors no primary named ${name}`)
      const primary = requireAddress(reply[0], reply[1])
      this.#assertNotDemoted(primary)
      return withDetails ? await this.#queryDetails(connection, primary) : { primary }
    })
  }

  async #queryState(connection: Connection): Promise<SentinelReport> {
    const report = await queryState(connection, this.#profile.name)
    const { primary, epoch = 0 } = report
    // Without announcements, only a new epoch shows that a demoted server was promoted again.
    if (epoch > this.#latestEpoch) {
      this.#latestEpoch = epoch
      this.#demotedAt.delete(primary)
    }
    this.#assertNotDemoted(primary)
    return report
  }

  #assertNotDemoted(primary: string): void {
    if (this.#isDemoted(primary))
      throw new NotSent(`it still reports the demoted primary ${primary}`)
  }

  async #queryDetails(connection: Connection, primary: string): Promise<SentinelReport> {
    try {
      const reply = await request(connection, 'sentinel', ['master', this.#profile.name])
      return parseDetails(primary, reply)
    } catch (error) {
      if (!(error instanceof ErrorReply)) throw error
      // ACL rules written for early 0.1.0 builds deny SENTINEL MASTER. Stop after the first
      // denial, because the Sentinel logs each one.
      if (toFailure(error, true).kind === 'permission') this.#mayQueryDetails = false
      return { primary }
    }
  }

  /** The mark expires, because the server may be promoted again and that announcement missed. */
  #isDemoted(address: string): boolean {
    const demotedAt = this.#demotedAt.get(address)
    return demotedAt !== undefined && this.#options.clock.now() - demotedAt < MAX_SENTINEL_LAG_MS
  }
}

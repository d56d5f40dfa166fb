import type { Clock } from '../../../../core/contract/clock.ts'

/** What a server answers, whichever client and protocol version carried it. */
export type Reply = string | number | null | readonly Reply[]

/**
 * Why a command failed, the same words for every client:
 * `noscript` the script is not cached; `timeout` no answer within the time limit; `connection` cut,
 * refused or closed; `unavailable` the server says it cannot serve writes now (READONLY, LOADING,
 * CLUSTERDOWN, TRYAGAIN, MASTERDOWN, BUSY, MOVED, NOREPLICAS, MISCONF); `memory` OOM;
 * `permission` NOPERM, NOAUTH, WRONGPASS; `other` anything else the server said.
 */
export type FailureKind =
  | 'noscript'
  | 'timeout'
  | 'connection'
  | 'unavailable'
  | 'memory'
  | 'permission'
  | 'other'

/** The one error a port rejects with. */
export class RedisFailure extends Error {
  override readonly name = 'RedisFailure'
  readonly kind: FailureKind
  /** `true` when the server may have run the command, or may still run it. */
  readonly mayHaveRun: boolean

  constructor(kind: FailureKind, mayHaveRun: boolean, message: string, cause?: unknown) {
    super(message, cause === undefined ? undefined : { cause })
    this.kind = kind
    this.mayHaveRun = mayHaveRun
  }
}

/** Where a command goes, and how long it may take. */
export interface Routing {
  readonly timeoutMs: number
  readonly key?: string
  readonly server?: string
  /** Says so (`unavailable`) instead of following, when the server sends it to another one. */
  readonly pinned?: boolean
  /**
   * Told which server answers, as `serverOf` names it, before the answer is there: on a Cluster it
   * may be another one than was asked.
   */
  readonly answered?: (server: string) => void
  /** The arguments instead, where this server turns out to serve the key. */
  readonly argsFor?: (server: string) => readonly (string | number)[]
}

/** How a subscription talks back. Neither callback may throw. */
export interface SubscriptionListener {
  /** `server` sent it, named as by `serverOf`; absent where the client does not tell. */
  message(text: string, server?: string): void
  /**
   * Called each time the subscription is up: first, and after every break. Messages may be missing.
   */
  ready(): void
  /** Called when the subscription broke. */
  broken(): void
}

/**
 * The engine's whole view of a Redis client. One file per client library implements it, on
 * connections of Holdfast's own made after the pattern of the user's client, so that a blocking
 * command, a MULTI or an offline queue of the user cannot delay a renewal.
 */
export interface RedisPort {
  /** For messages: library and version where known, such as `ioredis`. */
  readonly client: string
  readonly topology: 'single' | 'sentinel' | 'cluster'
  /** What the client itself puts in front of every key it sends. Channels get none. */
  readonly keyPrefix: string
  /** The same for all ports that share their connections; absent where a port has its own. */
  readonly connections?: object
  /** It makes a broken connection anew without a word, which is told late or never. */
  readonly reconnectsInSilence?: boolean
  /**
   * Names the server that serves a key now, always a primary. Locks of one server share its clock.
   * A name says nothing else; it is empty where there is only one.
   */
  serverOf(key: string): string
  /** All servers that share the keys now. Rejects with `RedisFailure` only. */
  servers(options: { timeoutMs: number }): Promise<readonly string[]>
  /**
   * The channel with this name on which a script on the key's server can reach this process. On a
   * Cluster there is one for each server, with a hash tag in it: such channels are for SPUBLISH.
   */
  channelFor(name: string, key: string): string
  /** On a Cluster the lowest slot that the server serves, where it is known to serve any. */
  firstSlotOf(server: string): number | undefined
  /**
   * Sends one command, its name in lowercase, to the server of `key`, which is the unprefixed form
   * of a key in `args`, or to the one named by `server`. Settles within `timeoutMs` by the port's
   * own timer, never re-sent by the client, never parked in an offline queue past that time, never
   * answered by a replica. Rejects with `RedisFailure` only.
   */
  command(name: string, args: readonly (string | number)[], options: Routing): Promise<Reply>
  /**
   * Listens on one channel and keeps listening over reconnects. It returns at once and never
   * throws; `listener.ready` says when it is up.
   */
  subscribe(channel: string, listener: SubscriptionListener): { close(): Promise<void> }
  /**
   * Called when a connection to a server broke, or the server is not used any more: what was learnt
   * of its clock may be stale.
   */
  onBreak(listener: (server: string) => void): void
  /**
   * Called when a server has turned out to be a replica now, with what it says to INFO replication
   * over the connection that commands went to. Comes before that connection is left.
   */
  onEnd(listener: (server: string, info: string) => void): void
  /** Called when servers may have changed what they serve, so that `channelFor` answers anew. */
  onMove(listener: () => void): void
  /** Closes what the port opened; never the user's client. */
  close(): Promise<void>
}

/** Where a server listens. */
export interface Address {
  readonly host: string
  readonly port: number
}

/** What wins over the client or the URL, for every connection to a server. */
export interface AccessOptions {
  /** Instead of the user that the client or the URL names. */
  readonly username?: string | undefined
  /**
   * The password, or a function that gives it, such as the token of a cloud's identity service. The
   * function is asked for each connection, and within `connectTimeoutMs`; a promise is awaited.
   * Where it fails, the connection is tried again later, and one that is up stays. Sentinels have
   * passwords of their own and get none of these.
   */
  readonly password?: string | (() => string | Promise<string>) | undefined
  /**
   * Instead of the database that the client or the URL names: 0 to 2147483647. Needed after
   * `select()` of node-redis, which does not tell it. A Cluster has only 0.
   */
  readonly database?: number | undefined
  /**
   * Where to connect to instead of the address that was given or that a Sentinel or Cluster tells:
   * for tunnels, translated networks and names of your own. Asked for each connection. Certificates
   * are checked for the address that was told. A Unix socket and the `Connector` of ioredis have no
   * such address.
   */
  readonly address?: ((announced: Address) => Address | Promise<Address>) | undefined
}

/** Options every port takes. */
export interface PortOptions {
  readonly access?: AccessOptions | undefined
  readonly clock: Clock
  /** How long a connection may take to be made. */
  readonly connectTimeoutMs: number
}

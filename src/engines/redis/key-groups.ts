import { hashTag, slotOfKey } from './clients/base/slots.ts'
import { RedisFailure, type Transport } from './clients/base/transport.ts'
import type { Requests } from './requests.ts'
import { isUnsharded, PROBE_MARKERS } from './shard-probe.ts'

/** How clustered services and proxies refuse a script whose keys are on different shards. */
const CROSS_SHARD = /CROSSSLOT|same (hash )?(slot|shard|node|server)|cross[- ](slot|shard)/i

export function isCrossShard({ message }: RedisFailure): boolean {
  return CROSS_SHARD.test(message)
}

function isCrossShardError(error: unknown): boolean {
  const { cause } = error as Error
  return cause instanceof RedisFailure && isCrossShard(cause)
}

/** The group of all locks, if they are on one server. */
export const ALL_LOCKS = -1

/** After a sign of sharding, the next probe needs this many times more calls. */
const PROBE_BACKOFF = 8

/** Decides which locks may share a script. */
export class KeyGroups {
  readonly #requests: Requests
  readonly #prefix: string
  readonly #clientPrefix: string
  readonly #isCluster: boolean
  #isSharded: boolean
  #refusesSharedTags = false
  /** The script cache's epoch when a probe found one server. A new shard or connection ends it. */
  #unshardedEpoch: number | undefined
  /** A probe starts once batching would have saved about as many commands as it costs. */
  #callsPerProbe = PROBE_MARKERS
  #missedCalls = 0
  #lastMissed: number | string | undefined
  #isProbing = false

  constructor({ keyPrefix, topology }: Transport, requests: Requests, prefix: string) {
    this.#requests = requests
    this.#prefix = prefix
    this.#clientPrefix = keyPrefix
    this.#isCluster = topology === 'cluster'
    this.#isSharded = this.#isCluster
  }

  /** The group for an acquire or release, which must never run on another lock's shard. */
  of(name: string): number | string {
    return this.#unshardedEpoch === this.#requests.scripts.epoch ? ALL_LOCKS : this.#shardOf(name)
  }

  /** The group for a renewal. It needs no proof, because it grants nothing on the wrong shard. */
  ofRenewal(name: string): number | string {
    return this.#isSharded ? this.#shardOf(name) : ALL_LOCKS
  }

  /** Whether a script that is routed by the lock `first` may miss the shard of the lock `name`. */
  mayMisroute(first: string, name: string): boolean {
    return this.of(first) !== this.of(name)
  }

  /** Notes a call that is sent alone although others are in flight. */
  noteMissed(group: number | string): void {
    if (this.#isCluster || this.#isProbing || group === this.#lastMissed) return
    this.#lastMissed = group
    if (++this.#missedCalls >= this.#callsPerProbe) void this.#probe()
  }

  /**
   * Makes the groups smaller, after the server refused a script with the keys of these locks. If
   * they share a hash tag, a clock mark among the keys is the more likely reason.
   */
  separate(names: readonly string[], hasMark: boolean): void {
    if (new Set(names).size === 1) return
    if (this.#spanShards(names)) this.markSharded()
    else if (!hasMark) this.#refusesSharedTags = true
  }

  /** Returns whether a renewal of these locks failed because it must be split. */
  separateRenewal(names: readonly string[], error: unknown): boolean {
    const mustSplit = isCrossShardError(error) && this.#spanShards(names)
    if (mustSplit) this.markSharded()
    return mustSplit
  }

  /** Keeps hash tags apart until a probe finds one server. Each call delays that probe further. */
  markSharded(): void {
    this.#isSharded = true
    this.#unshardedEpoch = undefined
    this.#callsPerProbe *= PROBE_BACKOFF
  }

  #spanShards(names: readonly string[]): boolean {
    return new Set(names.map((name) => this.#shardOf(name))).size > 1
  }

  /** A proxy may use any hash function, so only equal tags are certain to share a shard. */
  #shardOf(name: string): number | string {
    const key = this.#clientPrefix + this.#prefix + name
    if (this.#refusesSharedTags) return key
    return this.#isCluster ? slotOfKey(key) : (hashTag(key) ?? key)
  }

  async #probe(): Promise<void> {
    this.#isProbing = true
    try {
      if (await isUnsharded(this.#requests, this.#prefix, this.#clientPrefix)) {
        this.#isSharded = false
        this.#unshardedEpoch = this.#requests.scripts.epoch
      } else this.markSharded()
    } catch (error) {
      if (isCrossShardError(error)) this.markSharded()
      else this.#callsPerProbe *= 2
    }
    this.#missedCalls = 0
    this.#isProbing = false
  }
}

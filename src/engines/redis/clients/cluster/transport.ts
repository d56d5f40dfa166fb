import type { Timer } from '../../../../core/contract/clock.ts'
import { responsiveNow } from '../../../../core/timing/timeout.ts'
import {
  type PortOptions,
  RedisFailure,
  type RedisPort,
  type Reply,
  type Routing,
  type SubscriptionListener,
} from '../base/port.ts'
import { slotOfKey, tagOfSlot } from '../base/slots.ts'
import { Anchor } from '../connection/anchor.ts'
import { withPrefix } from '../connection/prefix.ts'
import { Meeting } from '../connection/split-detector.ts'
import { Subscriptions } from '../connection/subscriptions.ts'
import type { Dial, Purpose } from '../protocol/connection.ts'
import { ClusterNode } from './node.ts'
import { type Address, addressOf, nameOf, type Redirection, redirectionOf } from './slot-map.ts'
import { Topology } from './topology.ts'

/** A slot on its way can be redirected once to its new owner and once more by that one. */
const MOST_REDIRECTIONS = 4
/** Nobody tells a listener that its slot has moved, so the map is looked at while one listens. */
const PATROL_MS = 5000

/** What a client library has to say about its Cluster client to become a port. */
export interface ClusterProfile {
  readonly client: string
  readonly keyPrefix: string
  /** Where the user's client begins to ask for the nodes. */
  seeds(): readonly Address[] | Promise<readonly Address[]>
  /** From the address that a node tells to the one that it is reached at. */
  translate(address: Address): Address
  /** Makes connections to one node. */
  dial(node: Address, purpose: Purpose): Dial
  /** For a library that listens on sharded channels only with a client for the whole Cluster. */
  readonly dialSubscriptions?: Dial
  readonly reconnectsInSilence?: boolean
}

/** One who listens, and the node that its channel belongs to at the moment. */
interface ClusterSubscription {
  readonly channel: string
  readonly slot: number
  readonly listener: SubscriptionListener
  node: string | undefined
  up: boolean
  close: () => void
}

/**
 * The port to a Redis Cluster over one connection for each node, so that a node that is down or
 * slow concerns only what it serves. Which node serves what, and what MOVED and ASK mean, is known
 * here and not left to the library's own Cluster client, since each of those repeats, parks or
 * spreads commands in its own way.
 */
export class ClusterPort implements RedisPort {
  readonly client: string
  readonly topology = 'cluster'
  readonly keyPrefix: string
  readonly reconnectsInSilence: boolean
  readonly #profile: ClusterProfile
  readonly #options: PortOptions
  readonly #topology: Topology
  readonly #nodes = new Map<string, ClusterNode>()
  readonly #subscriptions = new Set<ClusterSubscription>()
  readonly #whole: Subscriptions | undefined
  readonly #meeting: Meeting | undefined
  /** The slot whose channel is used for each node. */
  readonly #channelSlots = new Map<string, number>()
  readonly #breakListeners: ((server: string) => void)[] = []
  readonly #endListeners: ((server: string, info: string) => void)[] = []
  readonly #moveListeners: (() => void)[] = []
  readonly #anchor = new Anchor()
  #patrol: Timer | undefined
  #closed = false

  constructor(profile: ClusterProfile, options: PortOptions) {
    refuseBraces(profile.keyPrefix)
    if (options.access?.database)
      throw new TypeError('A Cluster has one database: leave out database')
    this.client = profile.client
    this.keyPrefix = profile.keyPrefix
    this.reconnectsInSilence = profile.reconnectsInSilence ?? false
    this.#profile = profile
    this.#options = options
    this.#topology = new Topology({
      options,
      seeds: () => profile.seeds(),
      translate: (address) => profile.translate(address),
      ask: (node, timeoutMs) => this.#node(node).run('cluster', ['slots'], { timeoutMs }),
      learnt: () => this.#learnt(),
    })
    const { dialSubscriptions } = profile
    if (dialSubscriptions === undefined) return
    const whole = new Subscriptions(options, dialSubscriptions, undefined, {
      confirmed: () => void this.#meeting?.check(),
      asked: () => void this.#meeting?.check(),
    })
    this.#whole = whole
    // The library stays with a node that has become a replica, and says nothing of it.
    this.#meeting = new Meeting({
      clock: options.clock,
      subscriptions: whole,
      count: (channel) => this.#count(channel),
      part: (failure) => whole.leave(failure),
    })
  }

  serverOf(key: string): string {
    return this.#topology.map?.owner(slotOfKey(this.keyPrefix + key)) ?? ''
  }

  async servers({ timeoutMs }: { timeoutMs: number }): Promise<readonly string[]> {
    return [...(await this.#topology.known(timeoutMs)).primaries].sort()
  }

  channelFor(name: string, key: string): string {
    const own = slotOfKey(this.keyPrefix + key)
    const owner = this.#topology.map?.owner(own)
    let slot = own
    if (owner !== undefined) {
      const used = this.#channelSlots.get(owner)
      if (used !== undefined && this.#topology.map?.owner(used) === owner) slot = used
      else this.#channelSlots.set(owner, own)
    }
    return `${name}:{${tagOfSlot(slot)}}`
  }

  firstSlotOf(server: string): number | undefined {
    return this.#topology.map?.slotOf(server)
  }

  async command(
    name: string,
    args: readonly (string | number)[],
    options: Routing,
  ): Promise<Reply> {
    this.#anchor.hold()
    const { clock } = this.#options
    const until = responsiveNow(clock) + options.timeoutMs
    let all = withPrefix(this.keyPrefix, name, args, options.key)
    const known = options.server || this.#ownerOf(options)
    let node = known ?? (await this.#serving(options))
    // One and the same limit for all: those with an equal one share a timer.
    let timeoutMs =
      known === undefined ? Math.max(1, until - responsiveNow(clock)) : options.timeoutMs
    let asking = false
    for (let redirections = 0; ; redirections += 1) {
      try {
        const reply = await this.#node(node).run(name, all, { timeoutMs, asking })
        options.answered?.(node)
        return reply
      } catch (error) {
        const failure = error as RedisFailure
        const redirection = redirectionOf(failure, node)
        if (redirection && options.pinned) this.#follow(redirection)
        if (
          !redirection ||
          options.pinned ||
          redirections === MOST_REDIRECTIONS ||
          responsiveNow(clock) >= until
        ) {
          this.#doubt(failure)
          throw redirection ? unfollowed(redirection) : failure
        }
        asking = redirection.ask
        timeoutMs = Math.max(1, until - responsiveNow(clock))
        // It may be a replica now.
        if (!asking) void this.#nodes.get(node)?.askEnd()
        node = this.#follow(redirection)
        const own = options.argsFor?.(node)
        if (own !== undefined) all = withPrefix(this.keyPrefix, name, own, options.key)
      }
    }
  }

  subscribe(channel: string, listener: SubscriptionListener): { close(): Promise<void> } {
    this.#anchor.hold()
    if (!this.#closed) this.#watch()
    if (this.#whole) return this.#whole.add(channel, listener)
    const subscription: ClusterSubscription = {
      channel,
      slot: slotOfKey(channel),
      listener,
      node: undefined,
      up: false,
      close() {},
    }
    if (!this.#closed) {
      this.#subscriptions.add(subscription)
      this.#place(subscription)
    }
    return {
      close: async () => {
        this.#subscriptions.delete(subscription)
        subscription.close()
      },
    }
  }

  onBreak(listener: (server: string) => void): void {
    this.#breakListeners.push(listener)
  }

  onEnd(listener: (server: string, info: string) => void): void {
    this.#endListeners.push(listener)
  }

  onMove(listener: () => void): void {
    this.#moveListeners.push(listener)
  }

  async close(): Promise<void> {
    this.#closed = true
    this.#patrol?.cancel()
    this.#topology.close()
    this.#subscriptions.clear()
    this.#whole?.close()
    this.#meeting?.close()
    for (const node of this.#nodes.values()) node.close()
    await this.#anchor.letGo()
  }

  /** The node that serves the key; any primary for a command without one. */
  async #serving(options: Routing): Promise<string> {
    await this.#topology.known(options.timeoutMs)
    const node = this.#ownerOf(options)
    if (node !== undefined) return node
    this.#topology.doubt()
    throw new RedisFailure(
      'unavailable',
      false,
      'no node of the Cluster serves the slot of the key',
    )
  }

  #ownerOf({ key }: Routing): string | undefined {
    const { map } = this.#topology
    const [first] = map?.primaries ?? []
    return key === undefined ? first : map?.owner(slotOfKey(this.keyPrefix + key))
  }

  /** Remembers who serves a slot from now on, and names whom the command should go to. */
  #follow({ ask, slot, to }: Redirection): string {
    const node = nameOf(this.#profile.translate(to))
    if (!ask) this.#topology.moved(slot, node)
    return node
  }

  #node(name: string): ClusterNode {
    let node = this.#nodes.get(name)
    if (!node) {
      const dial = (purpose: Purpose): Dial => this.#profile.dial(addressOf(name), purpose)
      const endListeners = this.#endListeners
      node = new ClusterNode(name, dial, this.#options, {
        broke: this.#broke,
        up: () => void this.#meeting?.check(),
        get ended() {
          if (endListeners.length === 0) return undefined
          return (server: string, info: string) => {
            for (const listener of endListeners) listener(server, info)
          }
        },
        refused: (_, failure) => this.#doubt(failure),
        channelAt: (node, channel) => {
          const slot = this.#topology.map?.slotOf(node)
          return slot === undefined ? undefined : `${channel}:{${tagOfSlot(slot)}}`
        },
        isCircular: (node, failure) => {
          const to = redirectionOf(failure, node)?.to
          return to !== undefined && nameOf(this.#profile.translate(to)) === node
        },
      })
      if (this.#closed) node.close()
      this.#nodes.set(name, node)
    }
    return node
  }

  readonly #broke = (node: string): void => {
    for (const listener of this.#breakListeners) listener(node)
  }

  /** A node that failed, or says that it cannot serve, may have lost its slots to another. */
  #doubt({ kind }: RedisFailure): void {
    if (kind === 'connection' || kind === 'timeout' || kind === 'unavailable') {
      this.#topology.doubt()
    }
  }

  #learnt(): void {
    const primaries = this.#topology.map?.primaries ?? new Set()
    for (const subscription of this.#subscriptions) this.#place(subscription)
    for (const [name, node] of this.#nodes) {
      if (primaries.has(name) || !node.idle) continue
      this.#nodes.delete(name)
      node.close()
      // Should it come back, another server may stand there.
      this.#broke(name)
    }
    for (const listener of this.#moveListeners) listener()
    void this.#meeting?.check()
  }

  async #count(channel: string): Promise<Reply | undefined> {
    const owner = this.#topology.map?.owner(slotOfKey(channel))
    return owner === undefined ? undefined : await this.#nodes.get(owner)?.count(channel)
  }

  /** Lets one who listens listen at the node that serves the channel's slot now. */
  #place(subscription: ClusterSubscription): void {
    const owner = this.#topology.map?.owner(subscription.slot)
    if (owner === undefined) return this.#topology.doubt()
    if (owner === subscription.node) return
    subscription.close()
    if (subscription.up) subscription.listener.broken()
    subscription.up = false
    subscription.node = owner
    const made = this.#node(owner).subscriptions.add(subscription.channel, {
      message: (text, server) => subscription.listener.message(text, server),
      ready: () => {
        subscription.up = true
        subscription.listener.ready()
      },
      broken: () => {
        subscription.up = false
        subscription.listener.broken()
        this.#topology.doubt()
      },
    })
    subscription.close = () => void made.close()
  }

  #watch(): void {
    this.#patrol ??= this.#options.clock.setTimer(() => {
      this.#patrol = undefined
      if (this.#subscriptions.size === 0 && !this.#whole?.listening) return
      this.#topology.doubt()
      this.#watch()
    }, PATROL_MS)
  }
}

/** Said to the user of a Cluster client, whom no advice to hand one in would help. */
function unfollowed({ ask, slot, to }: Redirection): RedisFailure {
  const said = `${ask ? 'ASK' : 'MOVED'} ${slot} ${nameOf(to)}`
  return new RedisFailure('unavailable', false, `${said} (the nodes do not agree who serves it)`)
}

/**
 * With a brace that opens and encloses nothing in front of every key, the server hashes up to the
 * first closing brace behind it, which the keys of one lock do not have in common.
 */
function refuseBraces(prefix: string): void {
  const open = prefix.indexOf('{')
  if (open === -1 || prefix.indexOf('}', open) > open + 1) return
  throw new TypeError(
    `keyPrefix ${JSON.stringify(prefix)} of the Cluster client has an opening brace without a ` +
      'hash tag, so the keys of one lock would not share a slot. Close it, as in "{app}:", or ' +
      'leave it out.',
  )
}

import { formatAddress, parseAddress } from '../base/address.ts'
import { isPort, isSlot, slotRanges } from '../base/reply-shape.ts'
import { type Address, RedisFailure, type Reply } from '../base/transport.ts'

/** The last known owner of each slot. Nodes are named `host:port`. */
export class SlotMap {
  readonly #owners: (string | undefined)[]
  readonly #primaries: Set<string>
  /** Used only to refresh the map if no primary responds. */
  readonly replicas: ReadonlySet<string>

  constructor(owners: (string | undefined)[], replicas: ReadonlySet<string> = new Set()) {
    this.#owners = owners
    this.replicas = replicas
    this.#primaries = new Set(owners.filter((owner) => owner !== undefined))
  }

  get primaries(): ReadonlySet<string> {
    return this.#primaries
  }

  owner(slot: number): string | undefined {
    return this.#owners[slot]
  }

  firstSlotOf(owner: string): number | undefined {
    const slot = this.#owners.indexOf(owner)
    return slot === -1 ? undefined : slot
  }

  setOwner(slot: number, owner: string): void {
    this.#owners[slot] = owner
    this.#primaries.add(owner)
  }
}

/** The host, port, ID and metadata of a node. */
type NodeDetails = readonly Reply[]
type SlotRange = readonly [Reply, Reply, NodeDetails, ...NodeDetails[]]

/** Parses a CLUSTER SLOTS reply. A node with an empty host shares the host of `queried`. */
export function parseSlots(
  reply: Reply,
  queried: Address,
  translate: (address: Address) => Address,
): SlotMap {
  if (!slotRanges(reply)) {
    const problem = `unexpected reply to CLUSTER SLOTS: ${JSON.stringify(reply).slice(0, 200)}`
    throw new RedisFailure('other', false, problem)
  }
  const owners: (string | undefined)[] = []
  const replicas = new Set<string>()
  const nodeName = (details: NodeDetails): string | undefined => {
    const host = hostOf(details, queried)
    return host && formatAddress(translate({ host, port: Number(details[1]) }))
  }
  for (const [first, last, primary, ...others] of reply as readonly SlotRange[]) {
    const owner = nodeName(primary)
    for (const other of others) {
      const replica = nodeName(other)
      if (replica !== undefined) replicas.add(replica)
    }
    for (let slot = Number(first); slot <= Number(last); slot += 1) owners[slot] = owner
  }
  return new SlotMap(owners, replicas)
}

/**
 * The host is `?` if the Cluster announces host names and this node has none. Its IP address is
 * then taken from the metadata, if present.
 */
function hostOf([host, , , details]: NodeDetails, queried: Address): string | undefined {
  if (typeof host !== 'string' || host === '') return queried.host
  if (host !== '?') return host
  const metadata = Array.isArray(details) ? (details as readonly Reply[]) : []
  const ip = metadata[metadata.indexOf('ip') + 1]
  return metadata.includes('ip') && typeof ip === 'string' && ip !== '' ? ip : undefined
}

export interface Redirection {
  readonly ask: boolean
  readonly slot: number
  readonly to: Address
}

/** Parses `MOVED 3999 127.0.0.1:6381` or `ASK ...`. An empty host means the sender's host. */
export function parseRedirection(failure: RedisFailure, sender: string): Redirection | undefined {
  const match = /^(MOVED|ASK) (\d+) (\S*):(\d+)\b/.exec(failure.message)
  if (!match) return undefined
  const [, code, slot, host, port] = match
  if (!isSlot(slot) || !isPort(port)) return undefined
  // The target has no host name. The next refresh of the slot map finds its IP address.
  if (host === '?') return undefined
  const to = { host: host || parseAddress(sender).host, port: Number(port) }
  return { ask: code === 'ASK', slot: Number(slot), to }
}
